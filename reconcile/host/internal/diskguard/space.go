package diskguard

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/docker/go-units"

	"github.com/mesh-control/mesh/internal/files"
)

// Space is the state of a file system, in bytes.
type Space struct {
	Total, Used int64
	Free        int64 // for users other than root

	inodePercent int64 // 0 if the file system has no fixed number of inodes
	freeInodes   uint64
}

// ReadSpace returns the state of the file system that contains dir, or the zero value if that is unknown.
func ReadSpace(dir string) Space {
	disk, _ := files.ReadSpace(dir)
	usedInodes := disk.Inodes - min(disk.Inodes, disk.FreeInodes)
	return Space{
		Total: disk.Total, Used: disk.Used, Free: disk.Free,
		inodePercent: int64(100 * usedInodes / max(1, disk.Inodes)), freeInodes: disk.FreeInodes,
	}
}

func (s Space) isShortOfInodes() bool {
	return s.inodePercent >= lowPercent && s.freeInodes < ampleInodes
}

// floor is the free space below which the disk is full. It is below the minimum that builds and restore points leave, and from 2.5 GB
// above the 50 MB at which RabbitMQ blocks publishers.
func (s Space) floor() int64 { return min(256*units.MiB, s.Total/50) }

// IsFull reports whether Mesh's servers cannot rely on writing.
func (s Space) IsFull() bool { return s.Free < s.floor() }

// rootOnly is the free space that only root can use.
func (s Space) rootOnly() int64 { return max(0, s.Total-s.Used-s.Free) }

// reserve is the name of a file that holds disk space.
type reserve string

func (r reserve) size() int64 {
	info, err := os.Stat(string(r))
	if err != nil {
		return 0
	}
	return info.Size()
}

func (r reserve) grow(size int64) error {
	file, err := os.OpenFile(string(r), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(syscall.Fallocate(int(file.Fd()), 0, 0, size), file.Close())
}

// release shrinks the file until free bytes are available, or it is empty. It takes steps, because the kernel does not report how many
// of root's blocks are in use.
func (r reserve) release(free int64) error {
	for size := r.size(); size > 0 && ReadSpace(string(r)).Free < free; {
		size = max(0, size-max(free/8, 1))
		if err := r.shrink(size); err != nil {
			return err
		}
	}
	return nil
}

func (r reserve) shrink(size int64) error {
	file, err := os.OpenFile(string(r), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(file.Truncate(size), file.Sync(), file.Close()) // ext4 frees the blocks when its journal commits
}

// allocatedBytes returns the space that the paths take on a file system. If ctx is done first, the result is too small.
func allocatedBytes(ctx context.Context, paths []string, disk Space) (size int64) {
	paths = slices.Compact(slices.Sorted(slices.Values(paths)))
	linked := map[uint64]bool{}
	for _, root := range paths {
		if slices.ContainsFunc(paths, func(parent string) bool { return strings.HasPrefix(root, parent+"/") }) {
			continue
		}
		_ = filepath.WalkDir(root, func(name string, entry fs.DirEntry, _ error) error {
			var stat syscall.Stat_t
			if exists := entry != nil && syscall.Lstat(name, &stat) == nil; !exists || linked[stat.Ino] {
				return ctx.Err()
			}
			// Device numbers differ between the overlays and subvolumes of one disk, so the size identifies it.
			if (entry.IsDir() || name == root) && ReadSpace(name).Total != disk.Total {
				return fs.SkipDir
			}
			if !entry.IsDir() && stat.Nlink > 1 {
				linked[stat.Ino] = true
			}
			size += stat.Blocks * 512
			return ctx.Err()
		})
	}
	return size
}
