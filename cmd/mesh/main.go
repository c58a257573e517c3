// Command mesh is the operator's command-line client. It connects only to the controller, over HTTPS. The
// commands that create and check module.json, and `mesh schema`, work offline.
package main

import (
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"
)

var version = "dev"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // let a second signal kill the process
	code := run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr, os.Getenv)
	stop()
	os.Exit(code)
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
