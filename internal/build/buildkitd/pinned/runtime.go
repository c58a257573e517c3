package pinned

import (
	"errors"
	"os"
	"path/filepath"
)

// SearchPath is buildkitd's PATH. buildkitd needs the machine's runc to run build steps, and git for
// Dockerfile ADD instructions.
const SearchPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// FindRuntime returns the OCI runtime that was installed with the machine's container engine.
func FindRuntime() (string, error) {
	for _, name := range []string{"runc", "crun"} {
		for _, dir := range filepath.SplitList(SearchPath) {
			if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
				return filepath.Join(dir, name), nil
			}
		}
	}
	return "", errors.New("neither runc nor crun is installed: apt-get install runc")
}
