package filecopy

import (
	"archive/tar"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/mountdata"
)

// databaseFiles maps the files of a source's databases to their state before the copy, or to nil if they are missing. The copy is
// consistent only if none of them changes.
type databaseFiles map[Place]fs.FileInfo

func (s *Source) statDatabases() databaseFiles {
	serverDirs := map[Place]bool{}
	for _, e := range s.list.entries {
		if slices.Contains(mountdata.ServerFiles, path.Base(e.name)) {
			file := s.locate(e.name)
			serverDirs[Place{file.Root, path.Dir(file.Path)}] = true
		}
	}
	files := databaseFiles{}
	for _, e := range s.list.entries {
		file := s.locate(e.name)
		if e.kind != tar.TypeReg || strings.HasSuffix(file.Path, "-shm") { // a reader of SQLite changes that file too
			continue
		}
		_, ofServer := mountdata.Outermost(file.Path, func(dir string) bool { return serverDirs[Place{file.Root, dir}] })
		if ofServer || mountdata.IsDatabase(file.Root, mountdata.WithoutJournalSuffix(file.Path)) {
			files[file], _ = file.Root.Stat(file.Path)
		}
	}
	return files
}

func (files databaseFiles) only(file Place) databaseFiles {
	if before, found := files[file]; found {
		return databaseFiles{file: before}
	}
	return nil
}

func (s *Source) checkUnchanged(files databaseFiles) error {
	for file, before := range files {
		after, _ := file.Root.Stat(file.Path)
		if before == nil && after == nil {
			continue
		}
		if before == nil || after == nil || after.Size() != before.Size() || !after.ModTime().Equal(before.ModTime()) {
			return fmt.Errorf("%s belongs to a database and has changed during the copy; "+
				"stop the application, as with mesh stop MODULE, and copy it again", path.Base(file.Path))
		}
	}
	return nil
}
