//go:build unix

package composefile

import (
	"fmt"
	"io/fs"
	"syscall"
)

// localOwnerAndMode returns a local directory's owner unless that is root, and its mode if everyone can write to it.
func localOwnerAndMode(info fs.FileInfo) (owner, mode string) {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok && stat.Uid != 0 {
		owner = fmt.Sprintf("%d:%d", stat.Uid, stat.Gid)
	}
	if info.Mode().Perm() == 0o777 {
		mode = "0777"
	}
	return owner, mode
}
