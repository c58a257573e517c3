package plan

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/input"
	"github.com/mesh-control/mesh/schema"
)

// maxRead is the size limit for a file that is read whole, as in package clone.
const maxRead = 16 << 20

// directory is the content of one on disk.
type directory struct {
	root  string
	names map[string]bool // of files and links; false of the directories that hold them
	lfs   map[string]bool // files of which a commit has a pointer only
}

// Directory gives the files that a commit of the directory would have. What git is told to
// ignore is not among them, nor is a directory without files. Where git keeps no track of it,
// because it is in no repository or ignored as a whole, that is everything.
func Directory(root string) (Files, error) {
	d := &directory{root: root, names: map[string]bool{}, lfs: map[string]bool{}}
	if info, err := os.Stat(root); err != nil {
		return nil, err
	} else if !info.IsDir() {
		return nil, fmt.Errorf("%s is no directory", root)
	}
	return d, d.list("")
}

func (d *directory) list(dir string) error {
	names := d.git(dir, ".")
	if len(names) == 0 {
		return d.walk(dir)
	}
	for _, name := range names {
		if err := d.add(name); err != nil {
			return err
		}
	}
	for _, name := range d.git(dir, ":(attr:filter=lfs)") {
		d.lfs[name] = true
	}
	return nil
}

// git lists what a commit would have beneath a directory, as far as a pathspec goes; nothing
// where git does not answer.
func (d *directory) git(dir, pathspec string) []string {
	// Neither of the settings runs a program that the directory's own configuration names.
	list := exec.Command("git", "-c", "core.fsmonitor=false", "-c", "safe.bareRepository=explicit", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", pathspec)
	list.Dir = filepath.Join(d.root, dir)
	out, err := list.Output()
	if err != nil {
		return nil
	}
	var names []string
	for name := range bytes.SplitSeq(out, []byte{0}) {
		if len(name) > 0 {
			names = append(names, path.Join(dir, string(name)))
		}
	}
	return names
}

// add takes one name that git gave. A directory is a repository within: its files count as a
// submodule's do. What is removed from the disk will be from the commit.
func (d *directory) add(name string) error {
	info, err := os.Lstat(filepath.Join(d.root, name))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case info.IsDir():
		return d.list(name)
	}
	d.take(name)
	return nil
}

func (d *directory) walk(dir string) error {
	return filepath.WalkDir(filepath.Join(d.root, dir), func(at string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && entry.Name() == ".git":
			return filepath.SkipDir
		case entry.IsDir():
			return nil
		}
		name, err := filepath.Rel(d.root, at)
		if err == nil {
			d.take(filepath.ToSlash(name))
		}
		return err
	})
}

func (d *directory) take(name string) {
	d.names[name] = true
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		d.names[dir] = false
	}
}

// Exists implements [Files].
func (d *directory) Exists(name string) bool {
	_, ok := d.names[path.Clean(name)]
	return ok
}

// Read implements [Files].
func (d *directory) Read(name string) ([]byte, error) {
	if name = path.Clean(name); !d.names[name] {
		return nil, fmt.Errorf("read %s: no such file", name)
	}
	return ReadFile(filepath.Join(d.root, name))
}

// ReadFile reads a file as a commit has it: neither through a link, nor a pipe or a device, which
// may never end.
func ReadFile(name string) ([]byte, error) {
	info, err := os.Lstat(name)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("read %s: it is no file, but a link, a directory, a pipe or a device", name)
	}
	if filepath.Base(name) == "module.json" {
		return input.ReadFile(name, schema.MaxModuleBytes)
	}
	return input.ReadFile(name, maxRead)
}

// Entries implements [Files].
func (d *directory) Entries(dir string) ([]archive.Entry, error) {
	if dir != "" && d.names[path.Clean(dir)] {
		return nil, fmt.Errorf("%s is no directory", dir)
	}
	var entries []archive.Entry
	for name, file := range d.names {
		inner, beneath := name, true
		if dir != "" {
			inner, beneath = strings.CutPrefix(name, path.Clean(dir)+"/")
		}
		if !file || !beneath {
			continue
		}
		entry, err := d.entry(name)
		if err != nil {
			return nil, err
		}
		entry.Name = inner
		entries = append(entries, entry)
	}
	slices.SortFunc(entries, func(a, b archive.Entry) int { return strings.Compare(a.Name, b.Name) })
	return entries, nil
}

// Entry describes the file, link or directory at a path.
func (d *directory) Entry(name string) (archive.Entry, error) {
	if !d.names[name] {
		return archive.Entry{Name: name, Kind: archive.Directory}, nil
	}
	return d.entry(name)
}

func (d *directory) entry(name string) (archive.Entry, error) {
	if d.lfs[name] {
		return archive.Entry{}, fault.Failed(ReasonLFS, "commit the file itself", "%s is kept in LFS storage, and a commit has a pointer to it", name)
	}
	return archive.OnDisk(name, filepath.Join(d.root, name))
}
