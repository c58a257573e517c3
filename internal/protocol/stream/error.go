package stream

import (
	"errors"
	"fmt"
)

// The reasons that this package reports itself. They are sent to peers, and equal the reasons of a failed host command.
const (
	reasonFailed      = "Failed"
	reasonInterrupted = "Interrupted"
	reasonRefused     = "Refused"
)

// Error is the failure of a request or a tunnel. Reason is one of the codes for a failed host command in
// docs/reference/reasons.md. An error of any other type reaches the client with the reason "Failed".
type Error struct{ Reason, Message string }

func (e *Error) Error() string { return e.Message }

// Errorf returns an [*Error] with a formatted message.
func Errorf(reason, format string, args ...any) error {
	return &Error{Reason: reason, Message: fmt.Sprintf(format, args...)}
}

// ReasonOf returns the reason of the [*Error] in err's chain, or "Failed" if there is none.
func ReasonOf(err error) string {
	if failure, ok := errors.AsType[*Error](err); ok {
		return failure.Reason
	}
	return reasonFailed
}
