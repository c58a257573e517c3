package filecopy

import (
	"fmt"
	"os"
	"path"

	"golang.org/x/sys/unix"
)

// createUnnamed fails on file systems without O_TMPFILE, such as NFS.
func createUnnamed(root *os.Root, dir string) (_ *os.File, ok bool) {
	file, err := root.OpenFile(dir, os.O_WRONLY|unix.O_TMPFILE, 0o600)
	return file, err == nil
}

func linkUnnamed(file *os.File, root *os.Root, name string) error {
	dir, err := root.OpenFile(path.Dir(name), os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer dir.Close()
	return unix.Linkat(unix.AT_FDCWD, fmt.Sprintf("/proc/self/fd/%d", file.Fd()), int(dir.Fd()), path.Base(name), unix.AT_SYMLINK_FOLLOW)
}
