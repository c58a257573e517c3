package appbackup

// prepareStep creates the mesh's repository at a new target, or checks its password.
type prepareStep struct{ hostStep }

func (prepareStep) describe(s step) string { return "open the target" + s.on() }
