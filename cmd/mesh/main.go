// Command mesh is the operator's command-line client. It connects only to the controller, over HTTPS. The
// commands that create and check module.json, and `mesh schema`, work offline.
//
// This package assembles the root command and its help, and has the tests that run whole commands. The commands are in
// internal/commands, with one package for each group of `mesh help all`.
package main

import (
	"context"
	"io"
	"os"
	"os/signal"
	"runtime/debug"
	"syscall"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/completion"
	"github.com/mesh-control/mesh/cmd/mesh/internal/server"
	"github.com/mesh-control/mesh/internal/flaghelp"
)

// The build of a release sets these.
var (
	version    = "dev"
	releaseURL string // of the published files
)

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
			cause = cli.ErrTerminated
		}
		signal.Stop(signals) // let a second signal kill the process
		cancel(cause)
	}()
	os.Exit(run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr, os.Getenv))
}

func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer, getenv func(string) string) int {
	stdout, stderr = cli.SanitizeIfTerminal(stdout), cli.SanitizeIfTerminal(stderr)
	a := &cli.App{Stdin: stdin, Stdout: stdout, Stderr: stderr, Getenv: getenv, Version: version, ReleaseURL: releaseURL}
	root := flaghelp.Install(rootCommand(a))
	addExtensionCommands(ctx, a, root, args)
	addAliases(root)
	completion.AddCompletions(a, root)
	root.SetArgs(args)
	root.SetIn(stdin)
	root.SetOut(stdout)
	root.SetErr(stderr)
	return a.ReportError(ctx, root.ExecuteContext(ctx))
}
