package layer

import (
	"archive/tar"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/project/mountdata"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

const workerSuffix = ".shared"

// WorkerTarget returns where a worker mounts the volume if another container carries its files. [Carried] omits such a mount, so
// the worker's own files never reach the volume.
func (v Volume) WorkerTarget() string { return carriedPrefix + v.Path + workerSuffix }

// isWorkerLink reports whether an entry is one of the links of [Volume.PackLinks].
func isWorkerLink(h *tar.Header) bool {
	return h.Typeflag == tar.TypeSymlink && subpath.Within(h.Linkname, carriedPrefix) && strings.Contains(h.Linkname, workerSuffix+"/")
}

// Sharing describes what a worker can see of a carried volume.
type Sharing struct {
	Linked    []string // the paths of the SQLite databases or of the kept file, which need no copy
	HasCopies bool     // the owner has copies of other files
	IsFile    bool     // the kept path is no directory
	// ReadOnly is set for a file that is no SQLite database. The owner may replace it by a rename, which would undo a worker's writes.
	ReadOnly bool
}

// FindSharing lists the volume's files that a worker can link to. If owner is not nil, it omits those of which that container
// has a copy instead of a link.
func (v Volume) FindSharing(owner *engine.Layer) (Sharing, error) {
	stored, err := v.openContents()
	if err != nil {
		return Sharing{}, err
	}
	defer stored.root.Close()
	s := Sharing{IsFile: v.holdsFile()}
	options := PackOptions{Application: owner, Shared: true}
	if v.awaitsDatabase() && options.allowsLink(v.Path) {
		s.Linked = []string{v.Path}
		return s, nil
	}
	err = walk(stored.root, ".", func(name string, h *tar.Header, _ *io.SectionReader) error {
		target := stored.pathOf(name)
		if h.Typeflag == tar.TypeDir || isInternal(name) || slices.Contains(s.Linked, mountdata.WithoutJournalSuffix(target)) {
			return nil
		}
		if header, _ := mountdata.ReadHeader(stored.root, name); options.links(v, target, h, header) {
			s.Linked = append(s.Linked, target)
			s.ReadOnly = !mountdata.IsSQLite(header)
		} else {
			s.HasCopies = true
		}
		return nil
	})
	return s, err
}

// PackLinks writes an archive with a worker's links to some of the volume's files.
func (v Volume) PackLinks(w io.Writer, names []string) error {
	return v.packLinks(w, names, v.WorkerTarget())
}

func (v Volume) packLinks(w io.Writer, names []string, mount string) error {
	archive := tar.NewWriter(w)
	for _, name := range names {
		err := archive.WriteHeader(&tar.Header{
			Typeflag: tar.TypeSymlink, Name: strings.TrimPrefix(name, "/"), Mode: 0o777, ModTime: time.Now(),
			Linkname: path.Join(mount, v.Locate(strings.TrimPrefix(name, v.Path))),
		})
		if err != nil {
			return err
		}
	}
	return archive.Close()
}

// hasSQLiteName omits .db, which programs also use for files that they replace by a rename.
func hasSQLiteName(name string) bool {
	return slices.Contains([]string{".sqlite", ".sqlite3"}, path.Ext(name))
}

// PrepareDatabase lets several containers share a SQLite database that does not exist yet. Each gets a link without a target, through
// which SQLite creates the file in the volume. It does nothing for any other path.
func (v Volume) PrepareDatabase(image Opener) error {
	if !v.IsEmpty() || !hasSQLiteName(v.Path) {
		return nil
	}
	exists, err := image.has(v.Path)
	if err != nil {
		return err
	}
	if exists {
		return nil
	}
	root, err := os.OpenRoot(v.Dir)
	if err != nil {
		return err
	}
	defer root.Close()
	return makeFileDirectory(root)
}

// awaitsDatabase reports whether the kept path is a SQLite database that nothing has written yet.
func (v Volume) awaitsDatabase() bool {
	if !hasSQLiteName(v.Path) || !v.holdsFile() {
		return false
	}
	info, err := v.lstat(v.Locate(""))
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	return info.Mode().IsRegular() && info.Size() == 0
}

// Overlaps reports whether the volume has files at or below a path of the container.
func (v Volume) Overlaps(name string) bool {
	if subpath.Within(v.Path, name) {
		return true
	}
	if !subpath.Within(name, v.Path) {
		return false
	}
	root, err := os.OpenRoot(v.Dir)
	if err != nil {
		return true
	}
	defer root.Close()
	return walk(root, path.Join(".", strings.TrimPrefix(name, v.Path)), func(_ string, h *tar.Header, _ *io.SectionReader) error {
		if h.Typeflag != tar.TypeDir {
			return fs.ErrExist
		}
		return nil
	}) != nil
}

func (v Volume) lstat(name string) (fs.FileInfo, error) {
	root, err := os.OpenRoot(v.Dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	return root.Lstat(name)
}

// DataFiles returns the paths of the files that count as data, without grouping them.
func (s Survey) DataFiles() (paths []string) {
	for _, c := range s.dataFiles(Names{}) {
		paths = append(paths, c.Path)
	}
	return paths
}
