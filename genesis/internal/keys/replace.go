package keys

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/internal/pki"
)

// CreateReplacement creates a random set in another layout. That also gets the files that are stored among the keys of k, but are none.
func (k *Set) CreateReplacement(staged layout.Layout, mesh string) (*Set, error) {
	next, err := LoadOrCreate(staged, mesh)
	if err != nil {
		return nil, err
	}
	if !k.HasSafeDefaults() {
		if err := os.Remove(staged.KeyFile(safeDefaultsFile)); err != nil {
			return nil, err
		}
	}
	if err := copyIfExists(k.layout.Path(external.File), staged.Path(external.File)); err != nil {
		return nil, err
	}
	retired, err := os.ReadFile(k.layout.RetiredCAsFile())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	// With this list, mesh setup recognises a workstation's context from before the new keys.
	return next, fsutil.WriteFile(staged.RetiredCAsFile(), append(retired, pki.Fingerprint(k.CA.Cert)+"\n"...), 0o600)
}

func copyIfExists(from, to string) error {
	text, err := os.ReadFile(from)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return fsutil.WriteFile(to, text, 0o600)
}

// Exchange swaps the key directories of two layouts atomically.
func Exchange(a, b layout.Layout) error {
	if err := unix.Renameat2(unix.AT_FDCWD, a.KeyFile(""), unix.AT_FDCWD, b.KeyFile(""), unix.RENAME_EXCHANGE); err != nil {
		return fmt.Errorf("exchange %s and %s: %w", a.KeyFile(""), b.KeyFile(""), err)
	}
	dir, err := os.Open(a.Path("genesis"))
	if err != nil {
		return err
	}
	defer dir.Close()
	return dir.Sync()
}
