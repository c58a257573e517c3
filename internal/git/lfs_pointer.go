package git

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
)

// MaxLFSPointer is the maximum size of a Git LFS pointer file, in bytes.
const MaxLFSPointer = 1024

// LFSObject is a file's content that is stored in Git LFS.
type LFSObject struct {
	OID  string `json:"oid"` // SHA-256 of the content, in hex
	Size int64  `json:"size"`
	Path string `json:"-"` // a file with this content, for error messages
}

// The first line of current and legacy pointer files, and the lines after it.
var (
	lfsVersionLine = regexp.MustCompile(`^version https://(git-lfs|hawser)\.github\.com/spec/v1\r?\n`)
	lfsObjectLines = regexp.MustCompile(`^oid sha256:([0-9a-f]{64})\r?\nsize (\d+)\s*$`)
)

// ParseLFSPointer returns the object that a pointer file stands for, or nil if data is an ordinary file. It
// returns an error for a pointer that cannot be resolved, which must not be mistaken for the file's content.
func ParseLFSPointer(data []byte) (*LFSObject, error) {
	version := lfsVersionLine.Find(data)
	if version == nil || len(data) > MaxLFSPointer {
		return nil, nil
	}
	rest := string(data[len(version):])
	if strings.HasPrefix(rest, "ext-") {
		return nil, errors.New("the Git LFS pointer uses an extension, which builds do not support")
	}
	if fields := lfsObjectLines.FindStringSubmatch(rest); fields != nil {
		if size, err := strconv.ParseInt(fields[2], 10, 64); err == nil {
			return &LFSObject{OID: fields[1], Size: size}, nil
		}
	}
	return nil, errors.New("the Git LFS pointer has no valid oid and size")
}
