package main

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
	exitDone        = 0
	exitFailed      = 1
	exitUsage       = 2
	exitBehind      = 3
	exitPartly      = 4
	exitBlocked     = 5
	exitTimeout     = 6
	exitUnreachable = 7
	exitInterrupted = 130
)

const exitHelp = `Exit codes: 0 done, 1 failed, 2 usage error, 3 behind or would change (--exit-code),
4 partly failed, 5 blocked, 6 timed out but still running, 7 unreachable, 130 interrupted.`

// exitError is an error with an exit code. An empty message means that the error was already printed.
type exitError struct {
	code    int
	message string
	hints   []string
	// declined is set if the user did not confirm the operation.
	declined bool
}

func (e *exitError) Error() string { return e.message }

func usageError(format string, args ...any) error {
	return &exitError{code: exitUsage, message: fmt.Sprintf(format, args...)}
}

// silentExit returns an error that sets the exit code without printing anything, or nil for exitDone.
func silentExit(code int) error {
	if code == exitDone {
		return nil
	}
	return &exitError{code: code}
}

// reportError prints err, if any, and returns the process exit code.
func (a *app) reportError(ctx context.Context, err error) int {
	if err == nil {
		return exitDone
	}
	var result *exitError
	if errors.As(err, &result) {
		if result.message != "" {
			a.printError(result.message, result.hints...)
		}
		return result.code
	}
	if failure, ok := errors.AsType[*launch.Error](err); ok {
		a.printError(failure.Message, failure.Hints...)
		if failure.Usage {
			return exitUsage
		}
		return exitFailed
	}
	if ctx.Err() != nil {
		a.printError("interrupted")
		return exitInterrupted
	}
	if errors.Is(err, pki.ErrPin) {
		a.printError(err.Error(), "if the mesh has new keys, you need a new context: run mesh setup USER@HOST, or ask for mesh operator token NAME --out FILE")
		if errors.Is(err, apiclient.ErrUnreachable) {
			return exitUnreachable
		}
		return exitFailed
	}
	if errors.Is(err, apiclient.ErrUnreachable) { // checked first, because a dial timeout also matches DeadlineExceeded
		a.printError(err.Error(), "is the controller running? check with mesh-genesis status --dir DIR on the first node, or mesh-host status on another")
		return exitUnreachable
	}
	if errors.Is(err, context.DeadlineExceeded) {
		a.printError("timed out; the operation continues in the background", "mesh status shows its progress")
		return exitTimeout
	}
	var problem *api.Error
	if errors.As(err, &problem) {
		a.printError(problem.Message, strings.Split(problem.Remedy, "\n")...)
		return exitCodeForAPIError(problem.Code)
	}
	a.printError(err.Error())
	return exitFailed
}

func exitCodeForAPIError(code string) int {
	switch code {
	case api.CodeInvalidInput:
		return exitUsage
	case api.CodeBlocked:
		return exitBlocked
	case api.CodeUnavailable:
		return exitUnreachable
	default:
		return exitFailed
	}
}

// printError writes the error and at most two hints.
func (a *app) printError(message string, hints ...string) {
	name := "mesh: "
	if a.commandName != "" {
		name = "mesh: " + a.commandName + ": "
	}
	fmt.Fprintln(a.stderr, name+strings.TrimSpace(message))
	shown := 0
	for _, hint := range hints {
		if hint != "" && shown < 2 {
			fmt.Fprintln(a.stderr, "hint: "+hint)
			shown++
		}
	}
}
