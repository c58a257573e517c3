package git

import (
	"strings"

	"github.com/go-git/go-git/v5/config"
	formats "github.com/go-git/go-git/v5/plumbing/format/config"
)

// sha256Message is the error text for an unsupported repository that uses SHA-256 object IDs. Do not change
// it: package gitserve sends it to clients, and other Mesh versions recognise the error by this text.
const sha256Message = "its objects are named by SHA-256, and only SHA-1 can be read"

// isSHA256Message reports whether an error message indicates that the remote is a SHA-256 repository.
func isSHA256Message(message string) bool {
	return strings.Contains(message, "object-format="+string(formats.SHA256)) || strings.Contains(message, sha256Message)
}

func unsupportedSHA256Error(address string) *Error {
	return Errorf(UnsupportedFormat, "%s: %s", address, sha256Message)
}

// CheckFormat returns an error if a local repository uses the unsupported SHA-256 object format.
func CheckFormat(address string, repository config.ConfigStorer) error {
	c, err := repository.Config()
	if err == nil && c.Raw.Section("extensions").Option("objectformat") == string(formats.SHA256) { // go-git does not parse this option
		return unsupportedSHA256Error(address)
	}
	return nil
}
