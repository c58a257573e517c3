package command

// RestoreTrial restores each part into scratch space, checks it and deletes it. Without parts, it only interrupts a trial.
var RestoreTrial = backupKind("restore.trial")

// TrialOut is the result of [RestoreTrial]. Each entry names a part and the cause.
type TrialOut struct {
	Failed  []string `json:"failed,omitempty"`  // could not be restored, or is damaged
	Skipped []string `json:"skipped,omitempty"` // could not be tried, which says nothing about the backup
}
