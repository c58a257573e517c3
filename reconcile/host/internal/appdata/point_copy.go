package appdata

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/project/mountdata"
	"github.com/mesh-control/mesh/reconcile/host/internal/layer"
	"github.com/mesh-control/mesh/reconcile/host/internal/mirror"
)

// replacedList is a file in the point of a `mesh cp`, and in the staging directory of its undo. It has the path of the volume or
// directory, and then the names of the replaced files. Zero bytes separate them, because a name need not be text.
const replacedList = "replaced-files"

// LimitPoint makes a restore from a point return only the named files of dir, and leave its other files as they are.
func LimitPoint(stateDir, module, point, dir string, names []string) error {
	name := filepath.Join(PointsPath(stateDir), module+"."+point, replacedList)
	if err := files.Write(name, encodeReplacedList(resolveLinks(dir), names), 0o600, files.KeepOwner); err != nil {
		return fmt.Errorf("list the replaced files in restore point %s: %w", point, err)
	}
	return nil
}

func encodeReplacedList(dir string, names []string) []byte {
	return []byte(strings.Join(append([]string{dir}, names...), "\x00"))
}

// stageReplacedList passes a point's list on to the swap. A volume that has lost all its files is restored whole.
func (f fileCopier) stageReplacedList(s staging) error {
	present, _ := os.ReadDir(s.live) // it may not exist
	if f.Point == "" || len(present) == 0 {
		return nil
	}
	list, err := os.ReadFile(f.databaseList(f.part.Snapshot))
	if errors.Is(err, fs.ErrNotExist) {
		list, err = f.readCopyList(s.live)
	}
	if err != nil || list == nil {
		return err
	}
	return files.Write(filepath.Join(s.dir, replacedList), list, 0o600, files.KeepOwner)
}

// readCopyList returns nil unless the point is that of a copy into live.
func (f fileCopier) readCopyList(live string) ([]byte, error) {
	list, err := os.ReadFile(filepath.Join(f.pointDirectory(f.Module, f.Point), replacedList))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if dir, _, _ := strings.Cut(string(list), "\x00"); dir != resolveLinks(live) || f.FromModule != "" {
		return nil, nil
	}
	f.notes = append(f.notes, "only the files that the copy replaced in the "+f.part.String()+" are restored")
	return list, nil
}

// The directories that mergeReplaced adds to a staging directory.
const (
	savedTree  = "saved" // the download
	mergedTree = "merged"
)

// mergeReplaced turns the download into a copy of the live data that has the listed files from the download. The ordinary swap and
// its revert then apply. The module must be stopped. After an interruption, it starts again.
func (s staging) mergeReplaced(ctx context.Context) error {
	list, err := os.ReadFile(filepath.Join(s.dir, replacedList))
	if err != nil {
		return err
	}
	if saved := filepath.Join(s.dir, savedTree); !exists(saved) {
		if err := rename(s.restored, saved); err != nil {
			return err
		}
	}
	if err := s.copyLive(ctx); err != nil {
		return fmt.Errorf("copy the present files: %w", err)
	}
	root, err := os.OpenRoot(s.dir) // the application's links cannot lead out of it
	if err != nil {
		return err
	}
	defer root.Close()
	for _, name := range strings.Split(string(list), "\x00")[1:] {
		if err := returnFile(root, name); err != nil {
			return fmt.Errorf("restore %s: %w", name, err)
		}
	}
	if err := layer.SyncFileSystem(s.dir); err != nil {
		return err
	}
	return rename(filepath.Join(s.dir, mergedTree), s.restored)
}

// needsMerge reports whether the restore is limited to listed files, and mergeReplaced has not finished.
func (s staging) needsMerge() bool {
	finished := exists(filepath.Join(s.dir, savedTree)) && (exists(s.restored) || exists(s.replaced))
	return exists(filepath.Join(s.dir, replacedList)) && !finished
}

func (s staging) copyLive(ctx context.Context) error {
	merged := filepath.Join(s.dir, mergedTree)
	if err := os.RemoveAll(merged); err != nil {
		return err
	}
	live := mirror.Tree{Root: s.live}
	dir := filepath.Join(s.dir, "mirror")
	m, err := mirror.New(ctx, live, dir)
	if errors.Is(err, mirror.ErrNoSpace) { // a revert then keeps the writes to the files that were not restored
		m, err = mirror.NewLinked(live, dir)
	}
	if err != nil {
		return err
	}
	if _, err := m.Finish(ctx, time.Now()); err != nil {
		return err
	}
	tree, err := m.Assemble()
	if err != nil {
		return err
	}
	return os.Rename(tree, merged)
}

// returnFile links a saved file into the merged tree. A database returns with its own journals, and without later ones.
func returnFile(root *os.Root, name string) error {
	saved := path.Join(savedTree, name)
	merged := path.Join(mergedTree, name)
	info, err := root.Lstat(saved)
	if errors.Is(err, fs.ErrNotExist) { // it appeared after the point was written
		return nil
	}
	if err != nil {
		return err
	}
	if info.IsDir() {
		return returnTree(root, name)
	}
	suffixes := []string{""}
	if mountdata.IsDatabase(root, saved) || mountdata.IsDatabase(root, merged) {
		suffixes = append(suffixes, mountdata.JournalSuffixes...)
	}
	if err := returnDirectory(root, path.Dir(name)); err != nil {
		return err
	}
	for _, suffix := range suffixes {
		if err := root.Remove(merged + suffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := root.Link(saved+suffix, merged+suffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// returnTree replaces the data directory of a database server as a whole.
func returnTree(root *os.Root, dir string) error {
	if err := root.RemoveAll(path.Join(mergedTree, dir)); err != nil {
		return err
	}
	return fs.WalkDir(root.FS(), path.Join(savedTree, dir), func(saved string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name := strings.TrimPrefix(saved, savedTree+"/")
		if entry.IsDir() {
			return returnDirectory(root, name)
		}
		return root.Link(saved, path.Join(mergedTree, name))
	})
}

// returnDirectory creates a directory that the application has deleted since the copy.
func returnDirectory(root *os.Root, name string) error {
	info, err := root.Stat(path.Join(savedTree, name))
	if err != nil {
		return err
	}
	stat := info.Sys().(*syscall.Stat_t)
	return files.MakeDirectoryIn(root, path.Join(mergedTree, name), info.Mode().Perm(), files.Owner{UID: int(stat.Uid), GID: int(stat.Gid)})
}
