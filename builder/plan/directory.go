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
	"github.com/mesh-control/mesh/internal/buildrules"
)

// directory implements [Files] for a directory on disk.
type directory struct {
	root  string
	names map[string]bool // every known path; the value is true for a file or symlink and false for a directory
}

// Directory returns the files under root that git would commit, omitting ignored files and empty directories.
// If root is outside a repository or is itself ignored, it returns all files.
func Directory(root string) (Files, error) {
	d := &directory{root: root, names: map[string]bool{}}
	if info, err := os.Stat(root); err != nil {
		return nil, err
	} else if !info.IsDir() {
		return nil, fmt.Errorf("%s is not a directory", root)
	}
	return d, d.addFilesRespectingGitignore("")
}

func (d *directory) addFilesRespectingGitignore(dir string) error {
	names := d.gitListFiles(dir)
	if len(names) == 0 {
		return d.addAllFiles(dir)
	}
	for _, name := range names {
		if err := d.addPath(name); err != nil {
			return err
		}
	}
	return nil
}

// gitListFiles lists the tracked and unignored files under dir. It returns nil if git
// fails.
func (d *directory) gitListFiles(dir string) []string {
	// The two -c options stop git from running programs named in an untrusted repository's configuration.
	list := exec.Command("git", "-c", "core.fsmonitor=false", "-c", "safe.bareRepository=explicit",
		"ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", ".")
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

// addPath records a path printed by git ls-files. If the path is a directory, it is a nested repository, and
// its files are added recursively. If the file has been deleted from disk, it is skipped, because the next
// commit will not contain it.
func (d *directory) addPath(name string) error {
	info, err := os.Lstat(filepath.Join(d.root, name))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case info.IsDir():
		return d.addFilesRespectingGitignore(name)
	}
	d.addFile(name)
	return nil
}

func (d *directory) addAllFiles(dir string) error {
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
			d.addFile(filepath.ToSlash(name))
		}
		return err
	})
}

func (d *directory) addFile(name string) {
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

// ReadFile reads a regular file. It rejects symbolic links because builds reject them too. It rejects pipes
// and devices because reading them could block forever.
func ReadFile(name string) ([]byte, error) { return buildrules.ReadFile(name) }

// Entries implements [Files].
func (d *directory) Entries(dir string) ([]archive.Entry, error) {
	if dir != "" && d.names[path.Clean(dir)] {
		return nil, fmt.Errorf("%s is not a directory", dir)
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
		entry, err := d.archiveEntryForFile(name)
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
	return d.archiveEntryForFile(name)
}

func (d *directory) archiveEntryForFile(name string) (archive.Entry, error) {
	return archive.OnDisk(name, filepath.Join(d.root, name))
}
