//go:build unix

package apiclient

import (
	"io/fs"
	"os"
	"syscall"
)

// ownedByCaller keeps a command under sudo from replacing a user's file with one that only root can read.
func ownedByCaller(info fs.FileInfo) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(stat.Uid) == os.Geteuid()
}
