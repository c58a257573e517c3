package dirsync

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/project/mountdata"
)

// Nested is a directory, Inner, that is mounted over the path Below in the directory Outer.
type Nested struct{ Outer, Below, Inner string }

// IsLinked reports whether [Nested.Link] has succeeded before.
func (n Nested) IsLinked() bool {
	var outers []string
	return readRecord(n.record(), &outers) == nil && slices.Contains(outers, n.Outer)
}

func (n Nested) record() string { return recordsOf(n.Inner) + ".linked" }

// Link adds to Inner the files that it would hide. They are hard links, so a rollback still finds them in Outer.
//
// If a container has written a file differently in each place, each keeps its own, and Link returns the names. With
// refuseConflicts, it fails instead, without changing anything.
func (n Nested) Link(refuseConflicts bool) (conflicts []string, _ error) {
	outer, err := os.OpenRoot(n.Outer)
	if err != nil {
		return nil, err
	}
	defer outer.Close()
	if info, err := outer.Lstat(n.Below); err == nil && info.IsDir() {
		conflicts, err = n.linkFrom(outer, refuseConflicts)
		if err != nil {
			return nil, fmt.Errorf("merge %s into its own mount: %w", n.Below, err)
		}
	}
	var outers []string
	if err := readRecord(n.record(), &outers); err != nil {
		return nil, err
	}
	return conflicts, files.WriteJSON(n.record(), slices.Compact(slices.Sorted(slices.Values(append(outers, n.Outer)))))
}

func (n Nested) linkFrom(outer *os.Root, refuseConflicts bool) (conflicts []string, _ error) {
	hidden, err := outer.OpenRoot(n.Below)
	if err != nil {
		return nil, err
	}
	defer hidden.Close()
	inner, err := os.OpenRoot(n.Inner)
	if err != nil {
		return nil, err
	}
	defer inner.Close()
	names, conflicts, err := n.compare(hidden, inner)
	if err != nil {
		return nil, err
	}
	if refuseConflicts && len(conflicts) > 0 {
		return nil, fmt.Errorf("each mount has its own %s; delete one of each pair with mesh exec, then deploy again",
			strings.Join(conflicts[:min(len(conflicts), 10)], ", "))
	}
	for _, name := range names {
		if err := linkEntry(hidden, inner, name); err != nil {
			return nil, err
		}
	}
	dir, err := inner.Open(".")
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return conflicts, unix.Syncfs(int(dir.Fd()))
}

// compare returns the directories of hidden, parents first, and the files that inner needs. It also returns the paths that were
// written differently in each.
func (n Nested) compare(hidden, inner *os.Root) (names, conflicts []string, _ error) {
	var outerSynced, innerSynced syncedFingerprints
	if err := errors.Join(readRecord(recordsOf(n.Outer)+".synced", &outerSynced), readRecord(recordsOf(n.Inner)+".synced", &innerSynced)); err != nil {
		return nil, nil, err
	}
	err := fs.WalkDir(hidden.FS(), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if database := mountdata.WithoutJournalSuffix(name); database != name && slices.Contains(conflicts, database) {
			return nil // the journal would corrupt the other database
		}
		present, err := fingerprint(inner, name)
		if err != nil {
			return err
		}
		if present == absent { // saves reading the file
			names = append(names, name)
			return nil
		}
		switch sum, err := fingerprint(hidden, name); {
		case err != nil:
			return err
		case sum == directory && present == directory:
			names = append(names, name)
		case sum == present, slices.Contains(outerSynced[path.Join(n.Below, name)], sum):
		case sum != directory && present != directory && slices.Contains(innerSynced[name], present):
			names = append(names, name)
		default:
			conflicts = append(conflicts, name)
			if entry.IsDir() {
				return fs.SkipDir
			}
		}
		return nil
	})
	return names, conflicts, err
}

// linkEntry gives a directory the owner and mode that it has in from, and replaces anything else with a hard link.
func linkEntry(from, to *os.Root, name string) error {
	info, err := from.Lstat(name)
	if err != nil {
		return err
	}
	if info.IsDir() {
		if err := to.MkdirAll(name, 0o700); err != nil {
			return err
		}
		stat := info.Sys().(*syscall.Stat_t)
		if err := to.Lchown(name, int(stat.Uid), int(stat.Gid)); err != nil {
			return err
		}
		return to.Chmod(name, info.Mode()&^fs.ModeType)
	}
	source, err := from.OpenFile(path.Dir(name), os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := to.OpenFile(path.Dir(name), os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer target.Close()
	if err := to.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := unix.Linkat(int(source.Fd()), path.Base(name), int(target.Fd()), path.Base(name), 0); err != nil {
		return fmt.Errorf("link %s: %w", name, err)
	}
	return nil
}
