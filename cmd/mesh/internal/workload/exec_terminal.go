package workload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"

	"golang.org/x/term"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/protocol/stream"
)

// execInTerminal runs the session's program with the local terminal in raw mode, so that keys such as Ctrl-C reach the
// remote terminal.
func execInTerminal(ctx context.Context, session *stream.Session, terminal *os.File, stdout io.Writer) (int, error) {
	return InRawTerminal(ctx, terminal, func(ctx context.Context) (int, error) {
		fd := int(terminal.Fd())
		onTerminalResize(ctx, func() { _ = session.Resize(ctx, terminalSize(fd)) }) // Exec reports a broken stream
		return session.Exec(ctx, terminalSize(fd), terminal, stdout, stdout)
	})
}

// InRawTerminal calls run with the terminal in raw mode, and restores the terminal before it returns.
func InRawTerminal(ctx context.Context, terminal *os.File, run func(context.Context) (int, error)) (int, error) {
	// By default, these signals would end the process with the terminal still in raw mode.
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGHUP, syscall.SIGQUIT)
	defer stop()
	brokenPipe := make(chan os.Signal, 1)
	signal.Notify(brokenPipe, syscall.SIGPIPE)
	defer signal.Stop(brokenPipe)

	fd := int(terminal.Fd())
	saved, err := term.MakeRaw(fd)
	if err != nil {
		return 0, fmt.Errorf("put the terminal in raw mode: %w", err)
	}
	restore := sync.OnceFunc(func() { _ = term.Restore(fd, saved) })
	defer restore()
	context.AfterFunc(ctx, restore) // even if a write to standard output is blocked

	code, err := run(ctx)
	if err != nil && errors.Is(ctx.Err(), context.Canceled) {
		return 0, &cli.ExitError{Code: cli.ExitInterrupted, Message: "interrupted"}
	}
	return code, err
}

// terminalSize returns a terminal's size, or the conventional 24 by 80 if it has none.
func terminalSize(fd int) stream.Size {
	columns, rows, err := term.GetSize(screenOf(fd))
	if err != nil || rows == 0 || columns == 0 {
		return stream.Size{Rows: 24, Columns: 80}
	}
	return stream.Size{Rows: uint16(rows), Columns: uint16(columns)}
}
