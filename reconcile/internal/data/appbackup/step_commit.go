package appbackup

// commitStep deletes the data that a swap has replaced.
type commitStep struct{ hostStep }

func (commitStep) describe(s step) string {
	if s.Interrupts {
		return "stop the backup" + s.on()
	}
	return "delete the replaced data" + s.on()
}

func (commitStep) remedy(r *run, _ step) string {
	return "delete the " + r.replacedData() + " there by hand"
}
