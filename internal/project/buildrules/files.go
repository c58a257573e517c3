package buildrules

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/mesh-control/mesh/internal/input"
	"github.com/mesh-control/mesh/schema"
)

// MaxRead is the size in bytes of the largest file that may be read into memory. Package builder/clone uses
// the same limit.
const MaxRead = 16 << 20

// ReadFile reads a regular file. It rejects symbolic links because builds reject them too. It rejects pipes
// and devices because reading them could block forever.
func ReadFile(name string) ([]byte, error) {
	info, err := os.Lstat(name)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("read %s: not a regular file", name)
	}
	if filepath.Base(name) == "module.json" {
		return input.ReadFile(name, schema.MaxModuleBytes)
	}
	return input.ReadFile(name, MaxRead)
}

// FindUpwards returns the nearest directory at or above dir that contains name, or "".
func FindUpwards(dir, name string) string {
	for {
		if _, err := os.Lstat(filepath.Join(dir, name)); err == nil {
			return dir
		}
		if dir == filepath.Dir(dir) {
			return ""
		}
		dir = filepath.Dir(dir)
	}
}
