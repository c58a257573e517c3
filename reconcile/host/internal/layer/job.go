package layer

import (
	"archive/tar"
	"errors"
	"io"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/project/mountdata"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

// LacksDatabase reports whether a container has created a database at the path that has not been copied to the volume.
func (v Volume) LacksDatabase(l engine.Layer) (bool, error) {
	stored, err := v.openContents()
	if err != nil {
		return false, err
	}
	defer stored.root.Close()
	return slices.ContainsFunc(l.Changes, func(c engine.Change) bool {
		if !c.Mode.IsRegular() || !subpath.Within(c.Path, v.Path) || !isWritten(c, l) || stored.has(c.Path) {
			return false
		}
		header, _ := ReadChangedHeader(l, c.Path) // without it, the name decides
		return mountdata.IsDatabaseFile(c.Path, header)
	}), nil
}

// FindWrittenSQLite returns the paths of the volume's SQLite databases that were written after a time.
func (v Volume) FindWrittenSQLite(since time.Time) (files []string, _ error) {
	root, err := os.OpenRoot(v.Dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	err = walk(root, ".", func(name string, h *tar.Header, _ *io.SectionReader) error {
		if h.Typeflag != tar.TypeReg || !h.ModTime.After(since) || strings.HasSuffix(name, "-shm") || h.Size == 0 {
			return nil
		}
		database := mountdata.WithoutJournalSuffix(name)
		if header, _ := mountdata.ReadHeader(root, database); mountdata.IsSQLite(header) {
			files = append(files, path.Join(v.Path, database))
		}
		return nil
	})
	return slices.Compact(files), err
}

// FindUnstored returns the carried files that a job has created, changed or deleted in its own container. It omits caches and
// logs, and the files that the application's start-up writes too, since the job may have the same entrypoint.
func (v Volume) FindUnstored(l engine.Layer, job Opener, application Startup) (files []string, _ error) {
	stored, err := v.openContents()
	if err != nil {
		return nil, err
	}
	defer stored.root.Close()
	names := Names{}
	isData := func(file string) bool {
		_, atStartup := application.Sizes[file]
		isRewritten := stored.isFromStartup(file) || (atStartup && !stored.has(file) && !suggestsDatabase(file))
		// An operator has kept the path, so only the names below it matter.
		return file == v.Path || (names.ofFile(file, v.Path) == ordinary && !isRewritten)
	}
	present := map[string]bool{}
	changed := map[string]bool{}
	for _, c := range l.Changes {
		present[c.Path] = true
		isNew := c.Modified.After(l.Created) || (c.Added && !stored.has(c.Path))
		if c.Mode.IsRegular() && subpath.Within(c.Path, v.Path) && isNew && isData(c.Path) {
			changed[c.Path] = true
		}
	}
	if len(changed) > 0 {
		if files, err = stored.findDifferent(changed, l, job); err != nil {
			return nil, err
		}
	}
	err = walk(stored.root, ".", func(name string, h *tar.Header, _ *io.SectionReader) error {
		// A backup may have added files to the volume since the job's start.
		wasCarried := h.Typeflag == tar.TypeReg && h.ChangeTime.Before(l.Created) && !isInternal(name) && mountdata.WithoutJournalSuffix(name) == name
		if file := stored.pathOf(name); wasCarried && !present[file] && isData(file) {
			files = append(files, file)
		}
		return nil
	})
	slices.Sort(files)
	return files, err
}

// findDifferent returns those of a container's files that differ from the stored ones, or that the engine does not return.
func (c contents) findDifferent(files map[string]bool, l engine.Layer, container Opener) (different []string, _ error) {
	digests := map[string]string{}
	record := func(name string, h *tar.Header, content io.Reader) (err error) {
		if file := path.Join(c.Path, name); h.Typeflag == tar.TypeLink {
			digests[file] = digests[path.Join(c.Path, h.Linkname)]
		} else if files[file] {
			digests[file], err = digestOf(content)
		}
		return err
	}
	err := retryIncomplete(func() error { return container.forEachEntryChecked(l, c.Path, record) })
	if err != nil && !errors.Is(err, errIncomplete) {
		return nil, err
	}
	for file := range files {
		if digests[file] == "" || digests[file] != c.digest(file) {
			different = append(different, file)
		}
	}
	return different, nil
}
