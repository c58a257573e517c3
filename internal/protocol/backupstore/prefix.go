package backupstore

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"strings"

	"github.com/mesh-control/mesh/internal/data/restic"
)

var keyPrefix = regexp.MustCompile(`/keys-[0-9a-f]{12}/*$`)

// LocationForKey returns where a target's backups continue once the mesh has new keys. A repository keeps its master key when its
// password changes, so each recovery key needs new ones. The name follows from the public key, so that a restore can find it.
func LocationForKey(location, recipient string) string {
	return fmt.Sprintf("%s/keys-%.6x", strings.TrimRight(baseLocation(location), "/"), sha256.Sum256([]byte(recipient)))
}

// baseLocation reverses [LocationForKey].
func baseLocation(location string) string { return keyPrefix.ReplaceAllString(location, "") }

// MeshBackups holds the mesh's own backups for one recovery key.
type MeshBackups struct {
	Target  Target
	Store   Store
	Backups []Backup // newest first, without the stale ones
	Stale   []Backup // newest first
}

// FindMeshBackups lists the mesh's own backups at a target. If it has none for the key, it tries [LocationForKey].
func FindMeshBackups(ctx context.Context, target Target, secret, recipient string, onRetry func(warning string)) (MeshBackups, error) {
	list := func(target Target) (found MeshBackups, err error) {
		found = MeshBackups{Target: target, Store: Open(target, meshModule, Password(secret, meshModule), "")}
		found.Store.OnRetry = onRetry
		all, err := found.Store.List(ctx)
		found.Backups, found.Stale = splitStale(all)
		return found, err
	}
	found, err := list(target)
	if !errors.Is(err, restic.ErrWrongPassword) && !errors.Is(err, restic.ErrNoRepository) {
		return found, err
	}
	target.Location = LocationForKey(target.Location, recipient)
	later, laterErr := list(target)
	if errors.Is(laterErr, restic.ErrNoRepository) {
		return found, err
	}
	return later, laterErr
}

// isInPreparedTarget reports whether a directory from [LocationForKey] is on a disk that has the backups for some key.
func isInPreparedTarget(directory string) bool {
	base := baseLocation(directory)
	if base == directory {
		return false
	}
	config := repositoryPath(meshModule)[1:] + "/config"
	first, _ := fs.Glob(os.DirFS(base), config) // the patterns are valid
	later, _ := fs.Glob(os.DirFS(base), "keys-*/"+config)
	return len(first)+len(later) > 0
}
