// Package drift finds manual changes to an unpacked archive or to a container's settings. It only reports them.
package drift

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/files"
)

// pausePerFile spaces the checks of an archive, so that a large one costs no more CPU time than a small one.
const pausePerFile = 10 * time.Millisecond

// Archives compares unpacked archives with a list of their files, by size, mode and time. It reads no content. A file that is not
// in the list is no drift, because programs write caches beside their code.
type Archives struct {
	dir string

	mu     sync.Mutex
	checks map[string]archiveCheck // by resource ID
}

type archiveCheck struct {
	version string
	drift   string
	next    time.Time
}

// fileList is stored for each archive.
type fileList struct {
	Version string       `json:"version"` // the directory
	Files   []listedFile `json:"files"`
}

type listedFile struct {
	Path     string      `json:"path"`
	Size     int64       `json:"size"`
	Mode     fs.FileMode `json:"mode"`
	Modified int64       `json:"modified"` // Unix nanoseconds
}

func describeFile(path string, info fs.FileInfo) listedFile {
	return listedFile{Path: path, Size: info.Size(), Mode: info.Mode(), Modified: info.ModTime().UnixNano()}
}

// NewArchives stores its lists in dir.
func NewArchives(dir string) *Archives {
	return &Archives{dir: dir, checks: map[string]archiveCheck{}}
}

func (a *Archives) listPath(id string) string {
	return filepath.Join(a.dir, strings.ReplaceAll(id, "/", ".")+".json")
}

// Record lists the files in version, the directory that a resource now uses.
func (a *Archives) Record(id, version string) error {
	list := fileList{Version: version}
	err := fs.WalkDir(os.DirFS(version), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		list.Files = append(list.Files, describeFile(path, info))
		return nil
	})
	if err != nil {
		return fmt.Errorf("list the files of %s: %w", id, err)
	}
	if err := os.MkdirAll(a.dir, 0o700); err != nil {
		return err
	}
	return files.WriteJSON(a.listPath(id), list)
}

// Forget deletes a resource's list.
func (a *Archives) Forget(id string) error {
	a.mu.Lock()
	delete(a.checks, id)
	a.mu.Unlock()
	return os.RemoveAll(a.listPath(id))
}

// Describe returns how the files in version differ from their list, or "". It records a list if there is none for that directory.
// The result may be as old as pausePerFile times the number of files.
func (a *Archives) Describe(id, version string) string {
	a.mu.Lock()
	last := a.checks[id]
	a.mu.Unlock()
	if last.version == version && time.Now().Before(last.next) {
		return last.drift
	}
	check := archiveCheck{version: version}
	var list fileList
	if files.ReadJSON(a.listPath(id), &list) == nil && list.Version == version {
		check.drift = list.compare()
		check.next = time.Now().Add(time.Duration(len(list.Files)) * pausePerFile)
	} else if a.Record(id, version) != nil { // as on a full disk
		check.next = time.Now().Add(time.Hour)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.checks[id] = check
	return check.drift
}

func (l fileList) compare() string {
	var differences []string
	for _, file := range l.Files {
		info, err := os.Lstat(filepath.Join(l.Version, file.Path))
		switch {
		case errors.Is(err, fs.ErrNotExist):
			differences = append(differences, file.Path+" was deleted")
		case err != nil, describeFile(file.Path, info) != file:
			differences = append(differences, file.Path+" was changed")
		}
	}
	switch len(differences) {
	case 0:
		return ""
	case 1:
		return differences[0]
	}
	return fmt.Sprintf("%s; %d files differ", differences[0], len(differences))
}
