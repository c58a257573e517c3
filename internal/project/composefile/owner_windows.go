package composefile

import "io/fs"

// localOwnerAndMode returns the defaults, because a directory on Windows has no numeric owner or Unix mode.
func localOwnerAndMode(fs.FileInfo) (owner, mode string) { return "", "" }
