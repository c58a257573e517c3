package host

// GateFile returns the file that a boot removes.
func (l Layout) GateFile() string { return l.gateFile() }
