// Package dirsync updates a module's files in a directory that a container also writes to, much as `git pull`
// updates a working copy. It never overwrites or deletes content that it did not write itself.
package dirsync

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/files"
)

// syncedFingerprints maps each path to a fingerprint of the content that Sync last wrote there. During an
// update, a path has both its old and new fingerprints, so an interrupted Sync can be resumed or reversed.
//
// The map is saved outside the synced directory, because containers may write inside it.
type syncedFingerprints map[string][]string

// Sync updates toDir with the changes made in fromDir since the last call. New files get the owner of toDir.
// If a file changed in both directories, Sync fails without changing anything. The first call keeps every
// file already in toDir, so existing data can be copied there beforehand.
func Sync(fromDir, toDir string) error {
	if err := syncDirectory(fromDir, filepath.Clean(toDir)); err != nil {
		return fmt.Errorf("sync module files into directory %s: %w", toDir, err)
	}
	return nil
}

func syncDirectory(from, to string) error {
	source, err := os.OpenRoot(from)
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := openTargetDir(to)
	if err != nil {
		return err
	}
	defer target.Close()
	sourceSums, err := fingerprintTree(source)
	if err != nil {
		return err
	}
	recordFile := filepath.Join(filepath.Dir(to), "."+filepath.Base(to)+".synced")
	synced := syncedFingerprints{}
	if !target.isEmpty() { // ignore earlier syncs if the directory has been emptied, so that every file is copied again
		if err := files.ReadJSON(recordFile, &synced); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	changed, err := changedPaths(target, synced, sourceSums)
	if err != nil {
		return err
	}
	for name, sum := range sourceSums {
		// Before copying anything, record the unchanged paths as synced. Otherwise, a retry after an
		// interrupted sync could mistake those paths for conflicts.
		if _, changing := slices.BinarySearch(changed, name); !changing {
			synced[name] = []string{sum}
		}
	}
	for _, name := range changed {
		if synced[name] == nil {
			synced[name] = []string{absent}
		}
		synced[name] = append(synced[name], sourceSums[name])
	}
	if err := files.WriteJSON(recordFile, synced); err != nil {
		return err
	}
	if err := target.applyChanges(source, changed, sourceSums); err != nil {
		return err
	}
	clear(synced)
	for name, sum := range sourceSums {
		synced[name] = []string{sum}
	}
	return files.WriteJSON(recordFile, synced)
}

// changedPaths returns the paths to write or remove, parents first.
func changedPaths(t *targetDir, synced syncedFingerprints, sourceSums map[string]string) ([]string, error) {
	names := slices.AppendSeq(slices.Collect(maps.Keys(sourceSums)), maps.Keys(synced))
	slices.Sort(names)
	var changed, conflicts []string
	for _, name := range slices.Compact(names) {
		if slices.Equal(synced[name], []string{sourceSums[name]}) {
			continue
		}
		switch current, err := fingerprint(t.Root, name); {
		case err != nil:
			return nil, err
		case current == sourceSums[name]:
		case current == absent, slices.Contains(synced[name], current):
			changed = append(changed, name)
		case sourceSums[name] != absent && len(synced) > 0:
			conflicts = append(conflicts, name)
		}
	}
	if len(conflicts) > 0 {
		return nil, fmt.Errorf("files changed both on this node and in the repository: %s; move the node's copy away or commit it, then push again",
			strings.Join(conflicts[:min(len(conflicts), 10)], ", "))
	}
	return changed, nil
}
