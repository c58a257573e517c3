package inventory

import (
	"fmt"
	"time"
)

// maxReason is the maximum length in bytes of the reason given for cordoning or suspending a node.
const maxReason = 500

// CheckReason returns an error if an operator's --reason text is too long to display in a table.
func CheckReason(reason string) error {
	if len(reason) > maxReason {
		return invalidInputError("the reason is %d bytes long; the limit is %d", len(reason), maxReason)
	}
	return nil
}

// FormatRestriction formats a cordon or suspension as "STATE by OPERATOR on DATE: REASON". It returns "" if
// operator is empty.
func FormatRestriction(state, operator string, at time.Time, reason string) string {
	if operator == "" {
		return ""
	}
	text := fmt.Sprintf("%s by %s on %s", state, operator, at.UTC().Format(time.DateOnly))
	if reason != "" {
		text += ": " + reason
	}
	return text
}
