package clone

import (
	"bytes"
	"fmt"
	"io"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/fault"
)

// lfsPrefixes are the first lines of current and legacy Git LFS pointer files.
var lfsPrefixes = [][]byte{
	[]byte("version https://git-lfs.github.com/spec/v1\n"),
	[]byte("version https://hawser.github.com/spec/v1\n"),
}

// maxPointer is the maximum size of a Git LFS pointer file.
const maxPointer = 1024

// rejectLFSPointer returns an error if the file is a Git LFS pointer.
func rejectLFSPointer(name string, file archive.Entry) error {
	if file.Size < int64(len(lfsPrefixes[1])) || file.Size > maxPointer {
		return nil
	}
	reader, err := file.Open()
	if err != nil {
		return fmt.Errorf("read %s to check for a Git LFS pointer: %w", name, err)
	}
	defer reader.Close()
	start, err := io.ReadAll(io.LimitReader(reader, int64(len(lfsPrefixes[0]))))
	if err != nil {
		return fmt.Errorf("read file %s to check for a Git LFS pointer: %w", name, err)
	}
	for _, pointer := range lfsPrefixes {
		if bytes.HasPrefix(start, pointer) {
			return fault.Failed(ReasonLFS, "commit the file without Git LFS", "%s is a Git LFS pointer, which builds do not support", name)
		}
	}
	return nil
}
