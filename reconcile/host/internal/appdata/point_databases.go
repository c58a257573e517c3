package appdata

import (
	"context"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/project/mountdata"
	"github.com/mesh-control/mesh/internal/subpath"
)

// minPageBytes divides the size of every SQLite database.
const minPageBytes = 512

// listDatabases returns the paths in root of its database files, and of the data directories of database servers. The path "." means
// that all of root is a database.
func listDatabases(ctx context.Context, root string) (names []string, _ error) {
	parent, err := os.OpenRoot(filepath.Dir(root))
	if err != nil {
		return nil, err
	}
	defer parent.Close()
	base := filepath.Base(root)
	_ = filepath.Walk(root, func(file string, info fs.FileInfo, _ error) error { // the application may delete files meanwhile
		if info == nil || !info.Mode().IsRegular() {
			return ctx.Err()
		}
		name := path.Clean("." + strings.TrimPrefix(file, root))
		mayBeDatabase := info.Size()%minPageBytes == 0 || mountdata.IsDatabaseFile(name, nil) // spares most uploads a read
		switch {
		case slices.Contains(mountdata.ServerFiles, info.Name()):
			dir := path.Dir(name)
			names = slices.DeleteFunc(names, func(found string) bool { return subpath.WithinRelative(found, dir) })
			names = append(names, dir)
			return filepath.SkipDir
		case mayBeDatabase && mountdata.IsDatabase(parent, path.Join(base, name)):
			names = append(names, name)
		}
		return ctx.Err()
	})
	return names, ctx.Err()
}

// withJournals adds the names that the journals of databases would have.
func withJournals(databases []string) []string {
	names := slices.Clone(databases)
	for _, database := range databases {
		for _, suffix := range mountdata.JournalSuffixes {
			names = append(names, database+suffix)
		}
	}
	return names
}

// databaseList returns the path of a [replacedList] for a snapshot of a point that has only the databases of its volume.
func (t *task) databaseList(snapshot string) string {
	return filepath.Join(t.pointDirectory(t.backupOwner(), t.Point), "databases-"+filepath.Base(snapshot))
}

// writeDatabaseLists makes a restore of the saved databases leave the other files of their volumes as they are.
func (s *fileSet) writeDatabaseLists() error {
	for i, part := range s.parts {
		if !part.DatabasesOnly {
			continue
		}
		list := encodeReplacedList(s.paths[i], s.databases[s.paths[i]])
		if err := files.Write(s.databaseList(part.Snapshot), list, 0o600, files.KeepOwner); err != nil {
			return err
		}
	}
	return nil
}
