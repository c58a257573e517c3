//go:build !unix

package apiclient

import "io/fs"

// ownedByCaller is always true here, because a new file inherits the access list of its directory.
func ownedByCaller(fs.FileInfo) bool { return true }
