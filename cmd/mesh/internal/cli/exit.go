package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/mesh-control/mesh/cmd/mesh/internal/launch"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// The exit codes, the same for every command.
const (
	ExitDone        = 0
	ExitFailed      = 1
	ExitUsage       = 2
	ExitBehind      = 3
	ExitPartly      = 4
	ExitBlocked     = 5
	ExitTimeout     = 6
	ExitUnreachable = 7
	ExitInterrupted = 130
)

// ExitHelp lists the exit codes in the help.
const ExitHelp = `Exit codes: 0 done, 1 failed, 2 usage error, 3 behind or would change (--exit-code),
4 partly failed, 5 blocked, 6 timed out but still running, 7 unreachable, 130 interrupted.`

// ExitError is an error with an exit code. An empty message means that the error was already printed.
type ExitError struct {
	Code    int
	Message string
	Hints   []string
	// Declined is set if the user did not confirm the operation.
	Declined bool
}

func (e *ExitError) Error() string { return e.Message }

// UsageError returns an error that exits with ExitUsage.
func UsageError(format string, args ...any) error {
	return &ExitError{Code: ExitUsage, Message: fmt.Sprintf(format, args...)}
}

// SilentExit returns an error that sets the exit code without printing anything, or nil for ExitDone.
func SilentExit(code int) error {
	if code == ExitDone {
		return nil
	}
	return &ExitError{Code: code}
}

// ReportError prints err, if any, and returns the process exit code.
func (a *App) ReportError(ctx context.Context, err error) int {
	if err == nil {
		return ExitDone
	}
	if result, ok := errors.AsType[*ExitError](err); ok {
		if result.Message != "" {
			a.PrintError(result.Message, result.Hints...)
		}
		return result.Code
	}
	if failure, ok := errors.AsType[*launch.Error](err); ok {
		a.PrintError(failure.Message, failure.Hints...)
		if failure.Usage {
			return ExitUsage
		}
		return ExitFailed
	}
	if ctx.Err() != nil {
		a.PrintError("interrupted")
		return ExitInterrupted
	}
	if errors.Is(err, pki.ErrPin) {
		a.PrintError(err.Error(), "if the mesh has new keys, you need a new context: run mesh setup USER@HOST, or ask for mesh operator token NAME --out FILE")
		if errors.Is(err, apiclient.ErrUnreachable) {
			return ExitUnreachable
		}
		return ExitFailed
	}
	if errors.Is(err, apiclient.ErrUnreachable) { // checked first, because a dial timeout also matches DeadlineExceeded
		a.PrintError(err.Error(), "is the controller running? check with mesh-genesis status --dir DIR on the first node, or mesh-host status on another")
		return ExitUnreachable
	}
	if errors.Is(err, context.DeadlineExceeded) {
		a.PrintError("timed out; the operation continues in the background", "mesh status shows its progress")
		return ExitTimeout
	}
	if problem, ok := errors.AsType[*api.Error](err); ok {
		if problem.Reason == api.ReasonUnknownMethod || problem.Reason == api.ReasonUnknownField {
			a.reportVersionMismatch(ctx, problem)
			return ExitFailed
		}
		a.PrintError(problem.Message, strings.Split(problem.Remedy, "\n")...)
		return ExitCodeForAPIError(problem.Code)
	}
	a.PrintError(err.Error())
	return ExitFailed
}

// HasErrorReason reports whether the controller returned an error with the given reason and subject.
func HasErrorReason(err error, reason, subject string) bool {
	problem, ok := errors.AsType[*api.Error](err)
	return ok && problem.Reason == reason && problem.Subject == subject
}

// ExitCodeForAPIError returns the exit code for the code of an [api.Error].
func ExitCodeForAPIError(code string) int {
	switch code {
	case api.CodeInvalidInput:
		return ExitUsage
	case api.CodeBlocked:
		return ExitBlocked
	case api.CodeUnavailable:
		return ExitUnreachable
	default:
		return ExitFailed
	}
}

// PrintError writes the error and at most two hints.
func (a *App) PrintError(message string, hints ...string) {
	name := "mesh: "
	if a.commandName != "" {
		name = "mesh: " + a.commandName + ": "
	}
	fmt.Fprintln(a.Stderr, name+strings.TrimSpace(message))
	shown := 0
	for _, hint := range hints {
		if hint != "" && shown < 2 {
			fmt.Fprintln(a.Stderr, "hint: "+hint)
			shown++
		}
	}
}

// ErrTerminated is the cause of the command's cancellation by SIGTERM. Unlike Ctrl-C, that leaves an operation running.
var ErrTerminated = fmt.Errorf("terminated: %w", context.Canceled)
