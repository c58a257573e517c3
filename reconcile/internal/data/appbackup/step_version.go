package appbackup

// downloadVersionStep sends a backup's images and source from the target to the controller.
type downloadVersionStep struct{ hostStep }

func (downloadVersionStep) describe(s step) string { return "download the version" + s.on() }

// versionStep releases a backup's version of the stopped module.
type versionStep struct{ releasingStep }

func (versionStep) describe(s step) string {
	return "return to " + s.Version + ", with its settings, config, secrets and domains"
}

// undoVersionStep undoes a versionStep.
type undoVersionStep struct{ releasingStep }

func (undoVersionStep) describe(step) string { return "return to the previous version" }
