package buildkit

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"time"

	"github.com/tonistiigi/fsutil"
	fstypes "github.com/tonistiigi/fsutil/types"

	"github.com/mesh-control/mesh/builder/archive"
)

// writeBuildContext writes the build context to disk and returns it as a file system, with normalised
// metadata, for the daemon to read.
func (b *Build) writeBuildContext(ctx context.Context) (fsutil.FS, error) {
	if err := archive.CheckContext(b.spec.Context); err != nil {
		return nil, err
	}
	dir := filepath.Join(b.spec.Dir, "context")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	for _, entry := range b.spec.Context {
		if err := cmp.Or(ctx.Err(), writeBuildContextEntry(ctx, root, entry)); err != nil {
			return nil, err
		}
	}
	files, err := fsutil.NewFS(dir)
	if err != nil {
		return nil, err
	}
	modified := time.Now()
	if b.usesFixedTimes() {
		modified = epoch
	}
	return fsutil.NewFilterFS(files, &fsutil.FilterOpt{Map: func(_ string, stat *fstypes.Stat) fsutil.MapResult {
		stat.Mode, stat.ModTime, stat.Xattrs = uint32(toGitPermissions(fs.FileMode(stat.Mode))), modified.UnixNano(), nil
		return fsutil.MapResultKeep
	}})
}

// toGitPermissions returns the permissions that git records, independent of this process's umask.
func toGitPermissions(mode fs.FileMode) fs.FileMode {
	switch {
	case mode&fs.ModeSymlink != 0:
		return mode
	case mode&0o100 != 0:
		return mode.Type() | 0o755
	}
	return 0o644
}

func writeBuildContextEntry(ctx context.Context, root *os.Root, entry archive.Entry) error {
	if err := root.MkdirAll(path.Dir(entry.Name), 0o700); err != nil {
		return err
	}
	mode := fs.FileMode(0o600)
	switch entry.Kind {
	case archive.Directory:
		return root.MkdirAll(entry.Name, 0o700)
	case archive.Link:
		return root.Symlink(entry.Target, entry.Name)
	case archive.Executable:
		mode = 0o700
	}
	source, err := entry.Open()
	if err != nil {
		return err
	}
	defer source.Close()
	file, err := root.OpenFile(entry.Name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, contextReader{ctx, source})
	return errors.Join(err, file.Close())
}

// contextReader stops a long copy when its context is cancelled.
type contextReader struct {
	ctx context.Context
	r   io.Reader
}

func (c contextReader) Read(p []byte) (int, error) {
	if err := c.ctx.Err(); err != nil {
		return 0, err
	}
	return c.r.Read(p)
}
