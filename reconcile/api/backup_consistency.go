package api

import "fmt"

// LiveCause is the reason why files were backed up while they changed, so that they are not from one instant.
type LiveCause string

// The values of [BackupPart.Live].
const (
	LivePauseOff     LiveCause = "pauseOff"
	LivePauseExpired LiveCause = "pauseExpired"
	LiveNoSpace      LiveCause = "noSpace"
	LiveOtherWriter  LiveCause = "otherWriter"
	LiveCopyFailed   LiveCause = "copyFailed"
)

// Describe returns the cause for display.
func (c LiveCause) Describe() string {
	switch c {
	case LivePauseOff:
		return "the pause is turned off"
	case LivePauseExpired:
		return "the pause reached its limit"
	case LiveNoSpace:
		return "the node had no room for a copy"
	case LiveOtherWriter:
		return "a process outside the module's containers writes to them"
	}
	return "the host could not pause or copy them"
}

// Inconsistency explains why the backup's files are not from one instant, or returns "".
func (b DataBackup) Inconsistency() string {
	for _, part := range b.Parts {
		if part.Live != "" {
			return fmt.Sprintf("the files of backup %s from %s may be inconsistent, because %s", b.ID, part.Node, part.Live.Describe())
		}
	}
	return ""
}
