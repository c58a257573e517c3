package appbackup

// expireStep applies the retention, and lists the backups that remain.
type expireStep struct{ scanStep }

func (expireStep) describe(s step) string {
	if s.KeepAll {
		return "delete incomplete backups" + s.on()
	}
	return "delete expired and incomplete backups" + s.on()
}

func (expireStep) failureRule() failureRule { return failureRule{cleansUp: true, undoesLast: true} }
