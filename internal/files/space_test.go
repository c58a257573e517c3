package files_test

import (
	"errors"
	"io/fs"
	"path/filepath"
	"testing"

	"github.com/mesh-control/mesh/internal/files"
)

func TestCheckFreeSpaceReportsMissingDirectory(t *testing.T) {
	t.Parallel()
	if err := files.CheckFreeSpace(filepath.Join(t.TempDir(), "missing"), 1); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("CheckFreeSpace = %v, want fs.ErrNotExist", err)
	}
}
