package succession

// Again calls [Record.PrepareRestart].
//
// Deprecated: use PrepareRestart.
func (r *Record) Again(installed string) error {
	return r.PrepareRestart(installed)
}
