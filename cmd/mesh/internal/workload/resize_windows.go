package workload

import (
	"context"
	"os"
	"time"
)

// screenOf returns standard output, because the input handle of a Windows console has no size.
func screenOf(int) int { return int(os.Stdout.Fd()) }

// onTerminalResize calls resized whenever the console's size changes, until ctx is done. It polls, because Windows has
// no signal for that.
func onTerminalResize(ctx context.Context, resized func()) {
	fd := int(os.Stdin.Fd())
	last := terminalSize(fd)
	go func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(250 * time.Millisecond):
			}
			if size := terminalSize(fd); size != last {
				last = size
				resized()
			}
		}
	}()
}
