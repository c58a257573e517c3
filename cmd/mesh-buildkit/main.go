// Command mesh-buildkit runs the BuildKit daemon of the builder module.
//
//	mesh-buildkit install FROM TO   copy buildkitd out of its image, then wait until stopped
//	mesh-buildkit run FLAGS         run buildkitd with a confined network
//	mesh-buildkit check FLAGS       exit 0 if the daemon responds
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/mesh-control/mesh/internal/build/buildkitd"
	"github.com/mesh-control/mesh/internal/idlememory"
)

var errUsage = errors.New("usage: mesh-buildkit install FROM TO | run --dir DIR --buildkitd PROGRAM | check --dir DIR")

func main() {
	ran, err := buildkitd.RunHelper()
	if !ran {
		err = runSubcommand(os.Args[1:])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "mesh-buildkit:", err)
		os.Exit(1)
	}
}

func runSubcommand(args []string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	go idlememory.Release()
	switch {
	case len(args) == 3 && args[0] == "install":
		return installProgramAndBlock(ctx, args[1], args[2])
	case len(args) > 1 && args[0] == "run":
		return runDaemon(ctx, parseOptions(args[1:]))
	case len(args) > 1 && args[0] == "check":
		if o := parseOptions(args[1:]); o.usesManagedDaemon() {
			return buildkitd.Check(ctx, o.dir)
		}
		return nil
	}
	return errUsage
}

func runDaemon(ctx context.Context, o options) error {
	if !o.usesManagedDaemon() {
		fmt.Fprintf(os.Stderr, "not starting buildkitd: the builder uses the daemon at %s\n", o.external)
		<-ctx.Done()
		return nil
	}
	daemon, err := o.newDaemon()
	if err != nil {
		return err
	}
	if err := awaitInstall(ctx, daemon.Program); err != nil {
		return err
	}
	return daemon.Run(ctx)
}
