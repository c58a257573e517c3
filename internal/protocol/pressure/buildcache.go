package pressure

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"syscall"

	"github.com/mesh-control/mesh/internal/backoff"
)

// BuilderDirectory is the working directory of the builder module.
const BuilderDirectory = "/var/lib/mesh/builder"

// cacheDeleted is the builder's response on success. Any other is an error message.
const cacheDeleted = "ok"

// socketAddress returns the address of the socket in dir, whose own path may be too long for one.
func socketAddress(dir *os.File) string { return fmt.Sprintf("/proc/self/fd/%d/prune.sock", dir.Fd()) }

// ServeBuildCache calls deleteCache for each [DeleteBuildCache], until ctx is done. Only one process may serve a directory.
func ServeBuildCache(ctx context.Context, work string, log *slog.Logger, deleteCache func(context.Context) error) error {
	dir, err := os.Open(work)
	if err != nil {
		return err
	}
	defer dir.Close()
	_ = os.Remove(socketAddress(dir)) // a killed builder leaves its socket
	listener, err := net.Listen("unix", socketAddress(dir))
	if err != nil {
		return err
	}
	defer listener.Close()
	defer context.AfterFunc(ctx, func() { _ = listener.Close() })()
	for {
		conn, err := backoff.Accept(log, listener.Accept)
		if errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil {
			return err
		}
		response := cacheDeleted
		if err := deleteCache(ctx); err != nil {
			response = err.Error()
		}
		_, _ = io.WriteString(conn, response)
		_ = conn.Close()
	}
}

// DeleteBuildCache asks the builder with the given working directory to delete the cache that no build is using, and waits for
// that. It needs neither the broker nor disk space, and does nothing if no builder listens.
func DeleteBuildCache(ctx context.Context, work string) error {
	response, err := callBuilder(ctx, work)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ECONNREFUSED):
		return nil
	case err != nil:
		return fmt.Errorf("delete the build cache: %w", err)
	case string(response) != cacheDeleted:
		return fmt.Errorf("delete the build cache: the builder responded %q; see mesh logs builder", response)
	}
	return nil
}

func callBuilder(ctx context.Context, work string) ([]byte, error) {
	dir, err := os.Open(work)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	conn, err := (&net.Dialer{}).DialContext(ctx, "unix", socketAddress(dir))
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	return io.ReadAll(conn)
}
