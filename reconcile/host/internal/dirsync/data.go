package dirsync

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"syscall"

	"github.com/mesh-control/mesh/internal/project/mountdata"
)

// dataRecord is what Sync stores about a directory's data. It has its own file, because hosts of earlier releases read
// [syncedFingerprints].
type dataRecord struct {
	// Paths holds the paths that Sync has treated as data. It neither deletes them nor copies them again.
	Paths map[string]bool `json:"paths"`
	// Listed is set once an archive has had a [mountdata.ListFile]. Any file of an earlier snapshot may have been data.
	Listed bool `json:"listed"`
}

// dataGuard decides which paths a sync must leave alone. It judges data in units, such as a database with its journals, or a
// directory that the snapshot lists: mixing two copies of a unit would corrupt it.
type dataGuard struct {
	source  *os.Root
	target  *targetDir
	sums    map[string]string // of source
	synced  syncedFingerprints
	record  dataRecord
	listed  map[string]bool // nil if source has no list
	servers map[string]bool // caches isServerDirectory
}

// readList reads the source's list of data, and removes all such lists from the files to sync.
func (g *dataGuard) readList() error {
	maps.DeleteFunc(g.sums, func(name, _ string) bool { return path.Base(name) == mountdata.ListFile })
	text, err := g.source.ReadFile(mountdata.ListFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var names []string
	if err == nil {
		err = json.Unmarshal(text, &names)
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", mountdata.ListFile, err)
	}
	g.listed = map[string]bool{}
	for _, name := range names {
		g.listed[name] = true
	}
	return nil
}

// protectedPaths returns the paths that must not be written or removed, and the record to store once the others are synced.
func (g *dataGuard) protectedPaths() (protected map[string]bool, next dataRecord) {
	protected = map[string]bool{}
	next = dataRecord{Paths: map[string]bool{}, Listed: g.listed != nil}
	maps.Copy(next.Paths, g.record.Paths)
	isFirstList, isNew := g.listed != nil && !g.record.Listed, map[string]bool{}
	for _, name := range allPaths(g.synced, g.sums) {
		unit, isData := g.unitOf(name)
		switch {
		case g.sums[name] == absent:
			if isData || isFirstList || g.record.Paths[name] {
				protected[name], next.Paths[name] = true, true
			}
		case !isData:
			delete(next.Paths, name)
		default:
			if _, known := isNew[unit]; !known {
				isNew[unit] = !g.record.Paths[unit] && len(g.synced[unit]) != 1 && g.isMissing(unit)
			}
			wasInterrupted := slices.Contains(g.synced[name], absent) && g.isMissing(name)
			if next.Paths[name], next.Paths[unit] = true, true; !isNew[unit] && !wasInterrupted {
				protected[name] = true
			}
		}
	}
	return protected, next
}

// unitOf returns the path of the data that name is part of.
func (g *dataGuard) unitOf(name string) (unit string, isData bool) {
	if dir, found := mountdata.Outermost(name, func(dir string) bool {
		return (dir != name || g.sums[name] == directory) && (g.listed[dir] || g.isServerDirectory(dir))
	}); found {
		return dir, true
	}
	if database := mountdata.WithoutJournalSuffix(name); mountdata.IsDatabase(g.source, database) || mountdata.IsDatabase(g.target.Root, database) {
		return database, true
	}
	return name, g.listed[name]
}

func (g *dataGuard) isServerDirectory(dir string) bool {
	if _, known := g.servers[dir]; !known {
		g.servers[dir] = slices.ContainsFunc(mountdata.ServerFiles, func(file string) bool {
			_, err := g.target.Lstat(path.Join(dir, file))
			return err == nil || g.sums[path.Join(dir, file)] != absent
		})
	}
	return g.servers[dir]
}

// isMissing reports whether the target has no part of a unit.
func (g *dataGuard) isMissing(unit string) bool {
	if unit == "." {
		return g.target.isEmpty()
	}
	return !slices.ContainsFunc(append([]string{""}, mountdata.JournalSuffixes...), func(suffix string) bool {
		_, err := g.target.Lstat(unit + suffix)
		return !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENAMETOOLONG)
	})
}
