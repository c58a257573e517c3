// Command mesh-host is the agent on each node. It applies the node's declaration and reports its state.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime/debug"
	"syscall"

	"github.com/mesh-control/mesh/internal/flaghelp"
	"github.com/mesh-control/mesh/reconcile/api"
)

// version is set when the program is linked.
var version = "dev"

// gcPercent trades a little CPU time for memory, because the host runs on every node and is mostly idle.
const gcPercent = 40

func main() {
	syscall.Umask(0o022) // service accounts must be able to read the declared files, even if the shell's umask is strict
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // let a second signal kill the process
	err := flaghelp.Install(rootCommand()).ExecuteContext(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "mesh-host: "+err.Error())
		if refused := (*api.Error)(nil); errors.As(err, &refused) && refused.Remedy != "" {
			fmt.Fprintln(os.Stderr, "hint: "+refused.Remedy)
		}
		os.Exit(1)
	}
}
