package appdata

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/internal/layer"
)

// runtimeDirectories hold devices and sockets that modules mount, and no data.
var runtimeDirectories = []string{"/dev", "/proc", "/sys", "/run"}

// fileCopier copies a volume or path.
type fileCopier struct {
	*task
	part command.BackupPart
	id   string
}

// locate returns the part's real path, or "" for a volume that does not exist.
func (f fileCopier) locate(ctx context.Context, create bool) (string, error) {
	if f.part.Kind == api.PartVolume {
		if dir := f.exported.Volumes[f.part.Name]; dir != "" {
			return dir, nil
		}
		return f.Machine.Volume(ctx, f.Module, f.part.Name, create)
	}
	path := resolveLinks(f.Machine.Path(f.part.Path))
	overlapsTarget := backupstore.IsDirectory(f.access.Target.Location) && subpath.Within(f.access.Target.Location, path)
	if !filepath.IsAbs(path) || subpath.Within(f.StateDir, path) || overlapsTarget {
		return "", fmt.Errorf(`%s contains the host's state or the backup target; mount it as "read-only" or "disposable"`, path)
	}
	return path, nil
}

func (f fileCopier) save(ctx context.Context) (api.BackupPart, error) {
	part := f.part.BackupPart
	path, err := f.locate(ctx, false)
	if path == "" || slices.ContainsFunc(runtimeDirectories, func(dir string) bool { return subpath.Within(path, dir) }) {
		return part, err
	}
	switch info, err := os.Stat(path); {
	case errors.Is(err, fs.ErrNotExist) && part.Kind == api.PartPath:
		return part, nil
	case err != nil:
		return part, err
	case !info.IsDir() && !info.Mode().IsRegular():
		return part, nil
	}
	isLarge := f.MaxFileBytes > 0 && exceedsSize(path, f.fileLimit())
	if isLarge || part.DatabasesOnly {
		return api.BackupPart{}, f.addDatabases(ctx, path, isLarge)
	}
	resource, isVM := f.vmOfVolume(path)
	if !isVM {
		f.files.add(part, path)
		return api.BackupPart{}, nil
	}
	summary, err := f.backUpVM(ctx, resource, path)
	part.Snapshot, part.Bytes = summary.Snapshot, summary.Bytes
	return part, err
}

// fileLimit keeps the volumes of an hourly point within the space for spare points.
func (f fileCopier) fileLimit() int64 {
	if f.Periodic {
		return min(f.MaxFileBytes, f.pointsLimit())
	}
	return f.MaxFileBytes
}

// addDatabases adds only the databases at path to the task's files.
func (f fileCopier) addDatabases(ctx context.Context, path string, isLarge bool) error {
	part := f.part.BackupPart
	databases, err := listDatabases(ctx, path)
	if err != nil {
		return err
	}
	if len(databases) == 0 {
		if isLarge {
			f.leftOut = append(f.leftOut, fmt.Sprintf("%s on %s", part, f.Node))
		}
		return nil
	}
	part.DatabasesOnly = !slices.Contains(databases, ".")
	if part.DatabasesOnly {
		f.files.databases[path] = databases
	}
	f.files.add(part, path)
	return nil
}

// staging holds the paths of a restore. All are on one file system, so that they can be renamed.
type staging struct{ live, dir, restored, replaced, kept string }

func (f fileCopier) withStaging(ctx context.Context, create bool, do func(staging) error) error {
	live, err := f.locate(ctx, create)
	if live == "" {
		return err
	}
	dir := filepath.Join(filepath.Dir(live), ".mesh-restore-"+f.id)
	kept := filepath.Join(filepath.Dir(live), ".mesh-reverted-"+f.id)
	return do(staging{live, dir, filepath.Join(dir, "restored"), filepath.Join(dir, "replaced"), kept})
}

func (f fileCopier) stage(ctx context.Context) error {
	return f.withStaging(ctx, true, func(s staging) error {
		if exists(s.replaced) {
			return nil
		}
		if err := f.checkReplaceable(ctx, s.live); err != nil {
			return err
		}
		if err := errors.Join(os.RemoveAll(s.dir), files.MakeParents(s.dir), os.Mkdir(s.dir, 0o700)); err != nil {
			return err
		}
		if err := files.CheckFreeSpace(s.dir, f.part.Bytes); err != nil {
			return err
		}
		if err := f.stageReplacedList(s); err != nil {
			return err
		}
		download := filepath.Join(s.dir, "download")
		if err := f.downloadFiles(ctx, f.part.Snapshot, download); err != nil {
			return err
		}
		entries, err := os.ReadDir(download)
		if err != nil || len(entries) != 1 {
			return errors.Join(fmt.Errorf("snapshot %s has %d top-level entries, expected 1", f.part.Snapshot, len(entries)), err)
		}
		return errors.Join(os.Rename(filepath.Join(download, entries[0].Name()), s.restored), layer.SyncFileSystem(s.dir))
	})
}

func (f fileCopier) swap(ctx context.Context) error {
	return f.withStaging(ctx, true, func(s staging) error {
		if !exists(s.dir) {
			return fmt.Errorf("the download in %s has disappeared", s.dir)
		}
		if !exists(s.restored) && !s.needsMerge() {
			return nil
		}
		return f.whileUnused(ctx, func() error {
			if s.needsMerge() {
				if err := s.mergeReplaced(ctx); err != nil {
					return err
				}
			}
			if !exists(s.replaced) {
				if err := f.checkReplaceable(ctx, s.live); err != nil {
					return err
				}
				if err := s.setLiveAside(); err != nil {
					return err
				}
			}
			return rename(s.restored, s.live)
		})
	})
}

// setLiveAside creates s.replaced even if there is no data, because it also records that the swap has started.
func (s staging) setLiveAside() error {
	if exists(s.live) {
		return rename(s.live, s.replaced)
	}
	return os.Mkdir(s.replaced, 0o755)
}

func (s staging) remove() error {
	if err := checkNoMountBelow(s.dir); err != nil {
		return err
	}
	return os.RemoveAll(s.dir)
}

func (f fileCopier) commit(ctx context.Context) error {
	return f.withStaging(ctx, false, staging.remove)
}

func (f fileCopier) revert(ctx context.Context) (kept string, err error) {
	err = f.withStaging(ctx, false, func(s staging) error {
		if exists(s.replaced) {
			if err := f.whileUnused(ctx, func() error { return s.swapBack(f.KeepNew) }); err != nil {
				return fmt.Errorf("%w; the replaced data is in %s", err, s.replaced)
			}
		}
		if info, err := os.Lstat(s.kept); err == nil && info.IsDir() {
			kept = "directory " + s.kept
		} else if err == nil {
			kept = "file " + s.kept
		}
		return s.remove()
	})
	return kept, err
}

// swapBack returns the replaced data to its place. The new data goes to s.kept, or else back into s.dir.
func (s staging) swapBack(keepNew bool) error {
	aside := s.restored
	if keepNew {
		aside = s.kept
	}
	if newIsLive := exists(s.live) && !exists(s.restored) && !exists(s.kept); newIsLive {
		if err := rename(s.live, aside); err != nil {
			return err
		}
	}
	return rename(s.replaced, s.live)
}

func (f fileCopier) whileUnused(ctx context.Context, change func() error) error {
	unlock, err := f.Machine.LockUnused(ctx, f.Module)
	if err != nil {
		return err
	}
	defer unlock()
	return change()
}

// rename is durable. Unlike [os.Rename], it replaces an empty directory, which the host creates if it restarts during
// a swap.
func rename(from, to string) error {
	if err := syscall.Rename(from, to); err != nil {
		return &os.LinkError{Op: "rename", Old: from, New: to, Err: err}
	}
	return errors.Join(files.SyncDirectory(filepath.Dir(from)), files.SyncDirectory(filepath.Dir(to)))
}

// exists assumes that a path exists if it cannot be checked, so that no data is deleted on a guess.
func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

func isMountPoint(path string) bool {
	var stat unix.Statx_t
	return unix.Statx(unix.AT_FDCWD, path, 0, 0, &stat) == nil && stat.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0
}
