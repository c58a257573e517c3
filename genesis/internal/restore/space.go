package restore

import (
	"context"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/install/prerequisites"
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

// checkSpace refuses a disk that cannot hold a mesh with these parts. It counts only their size in the backup, so that it refuses
// no disk that would do: a database's indexes need more.
func checkSpace(dir, volumesDir string, parts []backupstore.Part) error {
	dir = fsutil.NearestExistingPath(dir)
	separate := areSeparateFileSystems(dir, volumesDir)
	needed := map[string]int64{dir: prerequisites.MinDisk}
	for _, part := range parts {
		if separate && part.Kind == api.PartVolume {
			needed[volumesDir] += part.Bytes
		} else {
			needed[dir] += part.Bytes
		}
	}
	for path, bytes := range needed {
		space, err := files.ReadSpace(path)
		if err != nil {
			return err
		}
		if space.Free < bytes {
			return fmt.Errorf("the disk is too small: %d MiB are free at %s, and the recovery needs at least %d MiB; use a larger disk",
				space.Free>>20, path, bytes>>20)
		}
	}
	return nil
}

// areSeparateFileSystems returns false if either path is missing.
func areSeparateFileSystems(first, second string) bool {
	var a, b unix.Stat_t
	return unix.Stat(first, &a) == nil && unix.Stat(second, &b) == nil && a.Dev != b.Dev
}

// findVolumesDirectory returns "" if the engine does not respond, which the preflight reports.
func findVolumesDirectory(ctx context.Context, socket string) string {
	e, err := engine.Open(socket)
	if err != nil {
		return ""
	}
	defer e.Close()
	dir, _ := e.DataDirectory(ctx)
	return dir
}
