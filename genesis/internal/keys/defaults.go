package keys

import (
	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/internal/files"
)

// safeDefaultsFile exists unless the mesh was first installed by a release without safe defaults. It is among the
// keys, so that backups include it.
const safeDefaultsFile = "safe-defaults"

// HasSafeDefaults reports whether the mesh was installed with safe defaults, such as TLS on its git server.
func (k *Set) HasSafeDefaults() bool { return files.Exists(k.layout.KeyFile(safeDefaultsFile)) }

func (k *Set) recordSafeDefaults() error {
	return fsutil.WriteFile(k.layout.KeyFile(safeDefaultsFile), []byte("This file marks an installation with safe defaults.\n"), 0o600)
}
