// Package lock provides file locks that give one process exclusive use of a directory.
package lock

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"
)

// ErrHeld means that another process holds the lock.
var ErrHeld = errors.New("another process holds it")

// retryTimeout is how long Exclusive waits for a held lock. A lock can stay held briefly after its owner is
// killed, because a newly forked child keeps the lock file open until exec.
const retryTimeout = 2 * time.Second

// Exclusive locks the file at path, creating it if necessary. The lock lasts until the returned file is
// closed or the process exits. If another process holds it, the error wraps [ErrHeld].
func Exclusive(path string) (*os.File, error) {
	for deadline := time.Now().Add(retryTimeout); ; time.Sleep(20 * time.Millisecond) {
		file, err := tryLock(path)
		switch {
		case err == nil:
			return file, nil
		case errors.Is(err, syscall.EINTR), errors.Is(err, errRemoved):
		case !errors.Is(err, syscall.EWOULDBLOCK):
			return nil, fmt.Errorf("lock %s: %w", path, err)
		case time.Now().After(deadline):
			return nil, fmt.Errorf("lock %s: %w", path, ErrHeld)
		}
	}
}

// errRemoved means that the lock file was removed between open and flock. Exclusive then retries, because
// another process could create and lock a new file at the same path.
var errRemoved = errors.New("lock file was removed while being locked")

func tryLock(path string) (*os.File, error) {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR|syscall.O_CLOEXEC, 0o600)
	if err != nil {
		return nil, err
	}
	err = syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) //nolint:gosec // file descriptors are small integers
	if err == nil {
		err = checkFileStillAtPath(file, path)
	}
	if err != nil {
		file.Close()
		return nil, err
	}
	return file, nil
}

func checkFileStillAtPath(file *os.File, path string) error {
	opened, err := file.Stat()
	if err != nil {
		return err
	}
	if now, err := os.Stat(path); err != nil || !os.SameFile(opened, now) {
		return errRemoved
	}
	return nil
}
