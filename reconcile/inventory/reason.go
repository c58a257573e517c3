package inventory

import (
	"fmt"
	"time"
)

// maxReason is how long a reason to cordon or suspend a node may be, in bytes.
const maxReason = 500

// CheckReason rejects a reason that is too long to display in a table.
func CheckReason(reason string) error {
	if len(reason) > maxReason {
		return invalidInputError("the reason is %d bytes long; the limit is %d", len(reason), maxReason)
	}
	return nil
}

// FormatRestriction formats a cordon or suspension as "STATE by USER on DATE: REASON". It returns "" if by is empty.
func FormatRestriction(state, by string, at time.Time, reason string) string {
	if by == "" {
		return ""
	}
	text := fmt.Sprintf("%s by %s on %s", state, by, at.UTC().Format(time.DateOnly))
	if reason != "" {
		text += ": " + reason
	}
	return text
}
