// Package runlock ensures that only one installer, including its child processes, works in a directory.
package runlock

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/internal/lock"
)

// Acquire takes the installation's exclusive lock and terminates processes left by an earlier run.
// Closing the returned file releases the lock.
func Acquire(ctx context.Context, l layout.Layout) (io.Closer, error) {
	if err := os.MkdirAll(filepath.Dir(l.JournalFile()), 0o700); err != nil {
		return nil, err
	}
	lockFile, err := lock.Exclusive(l.Path("genesis", "lock"))
	if errors.Is(err, lock.ErrHeld) {
		return nil, fmt.Errorf("another mesh-genesis is running in %s; wait for it to finish: %w", l.Dir, err)
	}
	if err != nil {
		return nil, err
	}
	if err := killOrphans(ctx, l); err != nil {
		lockFile.Close()
		return nil, err
	}
	return lockFile, nil
}

// OpenMarker opens [layout.Layout.MarkerFile] so that every child process inherits the descriptor. The next
// installer run uses it to find orphaned children.
func OpenMarker(l layout.Layout) error {
	fd, err := syscall.Open(l.MarkerFile(), syscall.O_CREAT|syscall.O_RDONLY, 0o600) // no O_CLOEXEC: children must inherit it
	if err != nil {
		return fmt.Errorf("open marker file %s for tracking child processes: %w", l.MarkerFile(), err)
	}
	_ = fd // stays open until the process exits
	return nil
}

// killOrphans terminates the child processes left by an earlier installer run. It finds them by looking for
// processes that have [layout.Layout.MarkerFile] open. It sends SIGTERM first, so that git can remove its
// lock files, and SIGKILL after a grace period.
func killOrphans(ctx context.Context, l layout.Layout) error {
	const gracePeriod = 3 * time.Second
	signalled := map[int]bool{}
	for start := time.Now(); ; {
		orphans := processesWithOpenFile(l.MarkerFile())
		if len(orphans) == 0 {
			return nil
		}
		for _, pid := range orphans {
			switch {
			case time.Since(start) > gracePeriod:
				_ = syscall.Kill(pid, syscall.SIGKILL)
			case !signalled[pid]:
				_ = syscall.Kill(pid, syscall.SIGTERM)
				signalled[pid] = true
			}
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(20 * time.Millisecond):
		}
		if time.Since(start) > 4*gracePeriod {
			return fmt.Errorf("processes %v from an earlier run did not exit; kill them and retry", orphans)
		}
	}
}

// processesWithOpenFile returns the PIDs of other processes that have the file open. It compares inodes,
// because a different file in another mount namespace can have the same path.
func processesWithOpenFile(name string) []int {
	var pids []int
	name, err := filepath.EvalSymlinks(name)
	if err != nil {
		return nil // the file does not exist
	}
	file, err := os.Stat(name)
	if err != nil {
		return nil
	}
	names, _ := filepath.Glob("/proc/[0-9]*/fd/*")
	for _, link := range names {
		if to, err := os.Readlink(link); err != nil || to != name {
			continue
		}
		if open, err := os.Stat(link); err != nil || !os.SameFile(open, file) {
			continue
		}
		pid, err := strconv.Atoi(strings.Split(link, "/")[2])
		if err == nil && pid != os.Getpid() && !slices.Contains(pids, pid) {
			pids = append(pids, pid)
		}
	}
	return pids
}
