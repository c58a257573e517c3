// Package dirsync updates a module's files in a directory that a container also writes to, much as `git pull`
// updates a working copy. It never overwrites or deletes content that it did not write itself.
//
// Databases, and the files that a snapshot lists as data, are copied at most once, and never updated or deleted. Content cannot
// show that they are unused: SQLite writes to its journal, and leaves the database file as it was.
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
// If a file changed in both directories, Sync fails without changing anything, unless fromDir has returned to an earlier version of it.
// The file in toDir then stays, because nothing may block a rollback. The first call keeps every file already in toDir, so existing
// data can be copied there beforehand.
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
	records := recordsOf(to)
	guard := dataGuard{source: source, target: target, sums: sourceSums, synced: syncedFingerprints{}, servers: map[string]bool{}}
	if err := errors.Join(guard.readList(), readRecord(records+".data", &guard.record)); err != nil {
		return err
	}
	if !target.isEmpty() { // ignore earlier syncs if the directory has been emptied, so that the source is copied again
		if err := readRecord(records+".synced", &guard.synced); err != nil {
			return err
		}
	}
	protected, data := guard.protectedPaths()
	for name := range protected { // treat it as unchanged since it was last written
		if written := guard.synced[name]; len(written) > 0 && sourceSums[name] != absent {
			sourceSums[name], guard.synced[name] = written[len(written)-1], written[len(written)-1:]
		} else {
			delete(sourceSums, name)
			delete(guard.synced, name)
		}
	}
	var past history
	if err := readRecord(records+".history", &past); err != nil {
		return err
	}
	past.addReplaced(guard.synced, sourceSums)
	if err := past.recogniseRestored(target, guard.synced, protected); err != nil {
		return err
	}
	changed, err := changedPaths(target, guard.synced, sourceSums, past)
	if err != nil {
		return err
	}
	if err := syncFiles(source, target, changed, guard.synced, sourceSums, records+".synced"); err != nil {
		return err
	}
	if err := files.WriteJSON(records+".history", past); err != nil {
		return err
	}
	return files.WriteJSON(records+".data", data)
}

// recordsOf returns the common prefix of a directory's record files. A link without records of its own uses those of its
// target, so that a renamed directory keeps its records.
func recordsOf(dir string) string {
	own := recordsBeside(dir)
	if _, err := os.Lstat(own + ".synced"); err == nil {
		return own
	}
	if target, err := os.Readlink(dir); err == nil && filepath.IsAbs(target) {
		return recordsBeside(target)
	}
	return own
}

func recordsBeside(dir string) string {
	dir = filepath.Clean(dir)
	return filepath.Join(filepath.Dir(dir), "."+filepath.Base(dir))
}

func readRecord(name string, record any) error {
	if err := files.ReadJSON(name, record); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func syncFiles(source *os.Root, target *targetDir, changed []string, synced syncedFingerprints, sourceSums map[string]string, recordFile string) error {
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

// allPaths returns the paths of the last sync and of this one, parents first.
func allPaths(synced syncedFingerprints, sourceSums map[string]string) []string {
	names := slices.AppendSeq(slices.Collect(maps.Keys(sourceSums)), maps.Keys(synced))
	slices.Sort(names)
	return slices.Compact(names)
}

// changedPaths returns the paths to write or remove, parents first.
func changedPaths(t *targetDir, synced syncedFingerprints, sourceSums map[string]string, past history) ([]string, error) {
	var changed, conflicts []string
	for _, name := range allPaths(synced, sourceSums) {
		if slices.Equal(synced[name], []string{sourceSums[name]}) {
			continue
		}
		isRollback := slices.Contains(past.Earlier[name], sourceSums[name])
		if isRollback && t.isObstructed(name, changed) {
			continue
		}
		switch current, err := fingerprint(t.Root, name); {
		case err != nil:
			return nil, err
		case current == sourceSums[name]:
		case current == absent, slices.Contains(synced[name], current):
			changed = append(changed, name)
		case isRollback:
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
