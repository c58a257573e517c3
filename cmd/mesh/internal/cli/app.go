// Package cli has what every command of mesh uses: the streams and global flags, the controller's client, prompts,
// tables and exit codes. Commands are functions that take an [App].
package cli

import (
	"context"
	"errors"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// App holds what every command shares: the streams and the global flags.
type App struct {
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	Getenv         func(string) string
	Version        string
	ReleaseURL     string // of this program's published files

	ContextPath string
	Output      string
	Timeout     time.Duration
	Yes         bool
	commandName string            // the command being run, for error messages
	meshName    string            // the mesh of the last client, for prompts
	lastClient  *apiclient.Client // for the controller's version in an error message

	warnedOfSlowPoll bool
}

// SetCommandName records the command name that prefixes error messages.
func (a *App) SetCommandName(cmd *cobra.Command) {
	a.commandName = strings.TrimSpace(strings.TrimPrefix(cmd.CommandPath(), "mesh"))
}

// WithLocalTimeout limits a command that only reads a project on this machine to --timeout.
func (a *App) WithLocalTimeout(ctx context.Context, run func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	err := run(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		return &ExitError{Code: ExitTimeout, Message: "timed out reading the project's files", Hints: []string{"check that git status works there, or raise --timeout"}}
	}
	return err
}
