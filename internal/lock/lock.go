// Package lock provides file locks that give one process exclusive use of a directory.
package lock

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/gofrs/flock"
)

// ErrHeld means that another process holds the lock.
var ErrHeld = errors.New("another process holds it")

// retryTimeout is how long Exclusive waits for a held lock. A lock can stay held briefly after its owner is
// killed, because a newly forked child keeps the lock file open until exec.
const retryTimeout = 2 * time.Second

// Exclusive locks the file at path, creating it if necessary. The lock lasts until the result is
// closed or the process exits. If another process holds it, the error wraps [ErrHeld].
func Exclusive(path string) (io.Closer, error) {
	ctx, cancel := context.WithTimeout(context.Background(), retryTimeout)
	defer cancel()
	held, err := Await(ctx, path)
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, fmt.Errorf("lock %s: %w", path, ErrHeld)
	}
	return held, err
}

// Await is like [Exclusive], but waits for a held lock until ctx is done.
func Await(ctx context.Context, path string) (io.Closer, error) {
	file := flock.New(path)
	if _, err := file.TryLockContext(ctx, 20*time.Millisecond); err != nil {
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	return file, nil
}
