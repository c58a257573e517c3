package lock_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mesh-control/mesh/internal/lock"
)

func TestExclusiveAllowsOneHolder(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "lock")
	first, err := lock.Exclusive(path)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := lock.Exclusive(path); !errors.Is(err, lock.ErrHeld) {
		t.Fatalf("a second holder got %v, want %v", err, lock.ErrHeld)
	}
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	second, err := lock.Exclusive(path)
	if err != nil {
		t.Fatal(err)
	}
	_ = second.Close()
}

// A forked child inherits the lock's file descriptor until it calls exec. The lock can therefore stay held
// briefly after the parent is killed, and Exclusive must wait.
func TestExclusiveWaitsForInheritedDescriptor(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "lock")
	inherited, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Flock(int(inherited.Fd()), syscall.LOCK_EX); err != nil {
		t.Fatal(err)
	}
	time.AfterFunc(200*time.Millisecond, func() { _ = inherited.Close() })
	next, err := lock.Exclusive(path)
	if err != nil {
		t.Fatal(err)
	}
	_ = next.Close()
}

func TestExclusiveRejectsDirectory(t *testing.T) {
	t.Parallel()
	if _, err := lock.Exclusive(t.TempDir()); err == nil || errors.Is(err, lock.ErrHeld) {
		t.Fatalf("Exclusive = %v, want an error other than ErrHeld", err)
	}
}

// Exclusive must recreate the lock file if the previous holder deleted it.
func TestExclusiveRecreatesRemovedLockFile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "lock")
		first, err := lock.Exclusive(path)
		if err != nil {
			t.Fatal(err)
		}
		taken := make(chan error, 1)
		go func() {
			second, err := lock.Exclusive(path)
			if err == nil {
				defer second.Close()
				if _, third := lock.Exclusive(path); !errors.Is(third, lock.ErrHeld) {
					err = fmt.Errorf("third Exclusive = %w, want ErrHeld", third)
				}
			}
			taken <- err
		}()
		synctest.Wait() // let the second Exclusive call start waiting for the lock
		if err := errors.Join(os.Remove(path), first.Close()); err != nil {
			t.Fatal(err)
		}
		if err := <-taken; err != nil {
			t.Error(err)
		}
	})
}
