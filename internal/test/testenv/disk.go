package testenv

import (
	"errors"
	"syscall"
	"testing"
)

// SmallDisk mounts a 2 MiB file system for disk-full tests and returns its directory.
func SmallDisk(t testing.TB) string {
	t.Helper()
	dir := t.TempDir()
	Disk(t, dir, "size=2m")
	return dir
}

// Disk mounts a tmpfs with the given options at dir until the test ends. The returned function remounts it
// with new options or flags, for example read-only.
func Disk(t testing.TB, dir, options string) (remount func(flags uintptr, options string)) {
	t.Helper()
	RequirePrivileges(t)
	must(t, syscall.Mount("none", dir, "tmpfs", 0, options))
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	return func(flags uintptr, options string) {
		t.Helper()
		// A process that a parallel test starts holds every open file until it calls exec.
		var err error
		Eventually(t, Timeout, "the files on "+dir+" to be closed", func() bool {
			err = syscall.Mount("none", dir, "tmpfs", syscall.MS_REMOUNT|flags, options)
			return !errors.Is(err, syscall.EBUSY)
		})
		must(t, err)
	}
}
