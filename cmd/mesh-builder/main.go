// Command mesh-builder builds modules. Without a subcommand it runs builds from the broker's queue, one at a
// time for each worker. `mesh-builder build DIR [PATH]` runs a single manual build of a local repository.
package main

import (
	"context"
	"os"
	"os/signal"
	"runtime/debug"
	"syscall"

	"github.com/mesh-control/mesh/internal/idlememory"
)

// gcPercent is the default for GOGC. Collecting garbage three times as often as usual keeps memory use low.
// The extra collections are cheap, because the heap is mostly file contents, which have no pointers to scan.
const gcPercent = 33

func main() {
	go idlememory.Release()
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	os.Exit(run(ctx, os.Args[1:], os.Stdout, os.Stderr, nil))
}
