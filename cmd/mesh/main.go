// Command mesh is the operator's command-line client. It connects only to the controller, over HTTPS. The
// commands that create and check module.json, and `mesh schema`, work offline.
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime/debug"
	"syscall"

	"github.com/mesh-control/mesh/cmd/mesh/internal/server"
)

// The build of a release sets these.
var (
	version    = "dev"
	releaseURL string // of the published files
)

// errTerminated is the cause of the command's cancellation by SIGTERM. Unlike Ctrl-C, that leaves an operation running.
var errTerminated = fmt.Errorf("terminated: %w", context.Canceled)

func main() {
	if info, ok := debug.ReadBuildInfo(); ok && version == "dev" && info.Main.Sum != "" { // built by go install
		version = info.Main.Version
		releaseURL = server.ReleaseOfModule(info.Main)
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	go func() {
		var cause error
		if <-signals == syscall.SIGTERM {
			cause = errTerminated
		}
		signal.Stop(signals) // let a second signal kill the process
		cancel(cause)
	}()
	os.Exit(run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr, os.Getenv))
}

func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer, getenv func(string) string) int {
	stdout, stderr = sanitizeIfTerminal(stdout), sanitizeIfTerminal(stderr)
	a := &app{stdin: stdin, stdout: stdout, stderr: stderr, getenv: getenv}
	root := a.rootCommand()
	a.addExtensionCommands(ctx, root, args)
	addAliases(root)
	a.addCompletions(root)
	root.SetArgs(args)
	root.SetIn(stdin)
	root.SetOut(stdout)
	root.SetErr(stderr)
	return a.reportError(ctx, root.ExecuteContext(ctx))
}
