package inspect

import (
	"io/fs"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/plan"
)

// tree implements [composefile.Tree] for the files of a directory that git would commit.
type tree struct{ files plan.Files }

func (t tree) entry(name string) (archive.Entry, error) {
	files, describes := t.files.(interface {
		Entry(name string) (archive.Entry, error)
	})
	if name == "." {
		return archive.Entry{Kind: archive.Directory}, nil
	}
	if !describes || !t.files.Exists(name) {
		return archive.Entry{}, fs.ErrNotExist
	}
	return files.Entry(name)
}

// Stat implements [composefile.Tree].
func (t tree) Stat(name string) (fs.FileMode, int64, error) {
	entry, err := t.entry(name)
	modes := map[archive.Kind]fs.FileMode{archive.Directory: fs.ModeDir, archive.Link: fs.ModeSymlink, archive.Executable: 0o755}
	return modes[entry.Kind], entry.Size, err
}

// Read implements [composefile.Tree].
func (t tree) Read(name string) ([]byte, error) {
	if entry, err := t.entry(name); err != nil || entry.Kind == archive.Link {
		return []byte(entry.Target), err
	}
	return t.files.Read(name)
}

// List implements [composefile.Tree].
func (t tree) List(dir string) (names []string, err error) {
	if dir == "." {
		dir = ""
	}
	entries, err := t.files.Entries(dir)
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		first, _, _ := strings.Cut(entry.Name, "/")
		names = append(names, first)
	}
	return slices.Compact(names), nil
}
