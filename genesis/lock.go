package genesis

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/internal/lock"
)

// markerFile returns the path of an empty file that every child process of the installer inherits open.
//
// Children of a killed installer (a compiler, git, initdb) would keep writing while the next run works, so
// that run terminates every process that has the marker open. The host closes inherited descriptors when it
// detaches, so it and its servers are not affected.
func (l layout) markerFile() string { return l.path("genesis", "mark") }

// tempDir returns the directory for temporary files. Each run empties it first.
func (l layout) tempDir() string { return l.path("genesis", "tmp") }

// startRun creates and locks the installation directory, and terminates processes left by an earlier run. The
// caller must call unlock when it is done.
func (in *Installer) startRun(ctx context.Context) (unlock func(), err error) {
	l := in.layout()
	created, err := createDirectories(in.Dir)
	if err != nil {
		return nil, err
	}
	if !exists(l.journalFile()) {
		if err := in.appendJournal(journalEntry{Phase: "preflight", Begun: true, At: time.Now().UTC(), Made: created}); err != nil {
			return nil, err
		}
	}
	lockFile, err := in.lockInstallation(ctx)
	if err != nil {
		return nil, err
	}
	unlock = func() { lockFile.Close() }
	if err := errors.Join(os.RemoveAll(l.tempDir()), os.MkdirAll(l.tempDir(), 0o700)); err != nil {
		unlock()
		return nil, err
	}
	if in.Marks {
		in.environment = os.Environ()
		if err := errors.Join(openMarker(l), os.Setenv("TMPDIR", l.tempDir())); err != nil {
			unlock()
			return nil, err
		}
	}
	return unlock, nil
}

// lockInstallation takes the installation's exclusive lock and terminates processes left by an earlier run.
// Closing the returned file releases the lock.
func (in *Installer) lockInstallation(ctx context.Context) (*os.File, error) {
	l := in.layout()
	if err := os.MkdirAll(filepath.Dir(l.journalFile()), 0o700); err != nil {
		return nil, err
	}
	lockFile, err := lock.Exclusive(l.path("genesis", "lock"))
	if errors.Is(err, lock.ErrHeld) {
		return nil, fmt.Errorf("another mesh-genesis is running in %s; wait for it to finish: %w", in.Dir, err)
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

// createDirectories creates dir and its parents, and returns the directories it created, outermost first.
func createDirectories(dir string) (created []string, err error) {
	for at := dir; !exists(at); at = filepath.Dir(at) {
		created = append(created, at)
	}
	slices.Reverse(created)
	return created, os.MkdirAll(dir, 0o755)
}

// openMarker opens the marker file so that every child process inherits it.
func openMarker(l layout) error {
	fd, err := syscall.Open(l.markerFile(), syscall.O_CREAT|syscall.O_RDONLY, 0o600) // no O_CLOEXEC: children must inherit it
	if err != nil {
		return fmt.Errorf("open %s: %w", l.markerFile(), err)
	}
	_ = fd // stays open until the process exits
	return nil
}

// killOrphans terminates the processes that have the marker open. It sends SIGTERM first, so that git can
// remove its lock files, and SIGKILL after a grace period.
func killOrphans(ctx context.Context, l layout) error {
	const gracePeriod = 3 * time.Second
	signalled := map[int]bool{}
	for start := time.Now(); ; {
		orphans := processesWithOpenFile(l.markerFile())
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
// because a file in another mount namespace, such as a lab machine's, can have the same path.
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
