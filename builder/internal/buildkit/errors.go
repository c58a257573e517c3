package buildkit

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"syscall"
)

// Errors that callers can test for with [errors.Is].
var (
	ErrUnavailable = errors.New("BuildKit is unavailable")
	ErrNoNetwork   = errors.New("the build has no network access")
	ErrNoSecret    = errors.New("a required secret is missing")
	ErrTooLarge    = errors.New("the image exceeds the size limit")
)

// StepError describes the failure of a Dockerfile instruction.
type StepError struct {
	Line     int    // line of the failed instruction in the Dockerfile; 0 if unknown
	ExitCode int    // exit code of the failed RUN instruction; 0 for other failures
	Output   string // the end of the failed step's output
	Err      error
}

func (e *StepError) Error() string {
	message := strings.TrimPrefix(e.Err.Error(), "failed to solve: ")
	if e.Line == 0 {
		return message
	}
	return fmt.Sprintf("Dockerfile line %d: %s", e.Line, message)
}

func (e *StepError) Unwrap() error { return e.Err }

// Killed reports whether the step received SIGKILL, which is how the kernel enforces a memory limit.
func (e *StepError) Killed() bool {
	return e.ExitCode == 128+int(syscall.SIGKILL) || strings.HasSuffix(e.Err.Error(), syscall.ENOMEM.Error())
}

// DiskFull reports whether the step or the daemon ran out of disk space.
func (e *StepError) DiskFull() bool {
	return strings.Contains(strings.ToLower(e.Err.Error()+e.Output), syscall.ENOSPC.Error())
}

var networkFailure = regexp.MustCompile(`(?i)network (is )?unreachable|ENETUNREACH|EAI_AGAIN|ENOTFOUND|bad address|dial (tcp|udp)|` +
	`temporary (failure|error)|(could not|couldn't|unable to|failed to) (resolve|connect|fetch|download|establish)|` +
	`UnknownHost|no matching distribution`)

// NeedsNetwork reports whether the step's output looks like a failed attempt to use the network.
func (e *StepError) NeedsNetwork() bool { return networkFailure.MatchString(e.Output) }

var connectionReset = regexp.MustCompile(`(?i)connection reset|ECONNRESET`)

// ConnectionReset reports whether a RUN or ADD instruction had its connection reset. That happens when the
// builder's network policy blocks the destination.
func (e *StepError) ConnectionReset() bool {
	return connectionReset.MatchString(e.Err.Error() + e.Output)
}
