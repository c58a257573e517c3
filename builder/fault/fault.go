// Package fault defines the error type that gives a build failure a reason code and a remedy. Errors of other
// types are reported as internal errors of the builder.
package fault

import "fmt"

// Reason is a code listed in docs/reference/reasons.md. Each package declares the codes that it returns.
type Reason = string

// Error is a build failure with a reason code and a remedy. Refused is true if the builder rejected the
// operation instead of attempting it.
type Error struct {
	Reason  Reason
	Remedy  string
	Refused bool
	Err     error
}

func (e *Error) Error() string { return e.Err.Error() }
func (e *Error) Unwrap() error { return e.Err }

// Failed returns an [Error] for an operation that was attempted and failed.
func Failed(reason Reason, remedy, format string, args ...any) error {
	return &Error{Reason: reason, Remedy: remedy, Err: fmt.Errorf(format, args...)}
}

// Refused returns an [Error] for an operation that the builder will not attempt.
func Refused(reason Reason, remedy, format string, args ...any) error {
	return &Error{Reason: reason, Remedy: remedy, Refused: true, Err: fmt.Errorf(format, args...)}
}
