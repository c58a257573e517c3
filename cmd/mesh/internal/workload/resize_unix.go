//go:build unix

package workload

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

// screenOf returns the descriptor that reports the size of the terminal whose input is fd.
func screenOf(fd int) int { return fd }

// onTerminalResize calls resized whenever the terminal's size changes, until ctx is done.
func onTerminalResize(ctx context.Context, resized func()) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGWINCH)
	go func() {
		defer signal.Stop(signals)
		for {
			select {
			case <-ctx.Done():
				return
			case <-signals:
				resized()
			}
		}
	}()
}
