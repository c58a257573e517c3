// Command mesh-builder builds modules. Without a subcommand it runs builds from the broker's queue, one at a
// time. `mesh-builder build DIR [PATH]` runs a single manual build of a local repository.
package main

import (
	"context"
	"os"
	"os/signal"
	"runtime/debug"
	"syscall"
)

// gcPercent is the garbage collection target when GOGC is not set. It keeps memory use low by collecting
// three times as often as usual, which is cheap because the heap is mostly file contents without pointers.
const gcPercent = 33

func main() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	os.Exit(run(ctx, os.Args[1:], os.Stdout, os.Stderr, nil))
}
