package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/mesh-control/mesh/internal/files"
)

// Down stops the lab and removes its network and files. A missing lab is not an error.
func (l *Lab) Down(ctx context.Context) error {
	if !files.Exists(l.dir) {
		return nil
	}
	unlock, err := l.acquireLock()
	if err != nil {
		return err
	}
	defer unlock()
	return l.removeLocked(ctx)
}

// removeLocked implements Down; the caller must hold the lab's lock. The lab's directory is removed last, so
// that a failed removal can be retried from the state stored there.
func (l *Lab) removeLocked(ctx context.Context) (err error) {
	if l.ownerLock != nil {
		defer l.ownerLock.Close()
	}
	var problems []error
	for _, m := range l.Machines() {
		problems = append(problems, m.Kill())
	}
	if l.net, err = readNetwork(l.dir); err == nil {
		err = l.net.removeBridgeAndFirewallRules(ctx)
	} else if errors.Is(err, os.ErrNotExist) {
		err = nil // the lab's network was never created, so there is none to remove
	}
	if err := errors.Join(append(problems, err)...); err != nil {
		return fmt.Errorf("remove lab %s: %w", l.Name, err)
	}
	removeCgroups(l.dir)
	err = os.RemoveAll(l.dir)
	_ = os.Remove(Root) // fails harmlessly while other labs have directories in Root
	return err
}

// lockLabForThisProcess marks a lab as owned by this process. The kernel releases the lock when the process exits.
func lockLabForThisProcess(dir string) (*os.File, error) {
	file, err := os.OpenFile(filepath.Join(dir, "owner"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		file.Close()
		return nil, fmt.Errorf("lab %s belongs to another process: %w", filepath.Base(dir), err)
	}
	return file, nil
}

// removeOrphanedLabs removes the labs whose owning process has exited.
func removeOrphanedLabs(ctx context.Context) error {
	var problems []error
	for _, name := range listLabs() {
		l, err := Named(name)
		if err != nil || !files.Exists(filepath.Join(l.dir, "owner")) {
			continue
		}
		unlock, err := l.acquireLock()
		if err != nil {
			continue // another process is starting or removing this lab
		}
		if l.ownerLock, err = lockLabForThisProcess(l.dir); err == nil { // the lock is free, so the process that created the lab has exited
			problems = append(problems, l.removeLocked(ctx))
		}
		unlock()
	}
	return errors.Join(problems...)
}

// removeCgroups removes the cgroups of containers that were killed with their machines.
func removeCgroups(dir string) {
	roots, _ := filepath.Glob("/sys/fs/cgroup/*" + cgroupPath(dir))
	for _, root := range append(roots, "/sys/fs/cgroup"+cgroupPath(dir)) {
		var all []string
		_ = filepath.WalkDir(root, func(path string, entry os.DirEntry, err error) error {
			if err == nil && entry.IsDir() {
				all = append(all, path)
			}
			return nil
		})
		for _, group := range slices.Backward(all) {
			_ = os.Remove(group)
		}
		// Removing the shared parent cgroups succeeds only when no other lab uses them.
		for at := filepath.Dir(root); strings.Contains(at, "/mesh-lab"); at = filepath.Dir(at) {
			_ = os.Remove(at)
		}
	}
}

func cgroupPath(dir string) string { return "/mesh-lab" + dir }
