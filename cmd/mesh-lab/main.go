// Command mesh-lab simulates several machines on one and injects faults into them.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/mesh-control/mesh/internal/flaghelp"
)

func main() {
	syscall.Umask(0o022) // servers on lab machines run as other users and must be able to read the files
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // let a second signal kill the process
	err := flaghelp.Install(rootCommand()).ExecuteContext(ctx)
	stop()
	if exit := (exitCodeError)(0); errors.As(err, &exit) {
		os.Exit(int(exit))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "mesh-lab:", err)
		os.Exit(1)
	}
}
