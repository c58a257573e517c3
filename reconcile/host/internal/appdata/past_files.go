package appdata

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/filecopy"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/internal/layer"
)

// SendPastFiles downloads a saved file or directory into scratch space, sends it as `mesh cp` expects it, and deletes it.
func (r *Runner) SendPastFiles(ctx context.Context, grant command.PastGrant, stdio stream.Stdio) error {
	return r.readPast(ctx, grant, func(ctx context.Context, t *task) error {
		dir := t.scratchDirectory(ctx, grant.Files[0].Part, t.Run)
		release, err := r.claimScratch(ctx, t.Run, scratchRecord{Directory: dir})
		if err != nil {
			return err
		}
		defer release()
		download := pastDownload{task: t, grant: grant, dir: dir}
		defer download.close()
		source, err := download.list(ctx, stdio.Stderr)
		if err != nil {
			return err
		}
		for _, warning := range source.Warnings() {
			fmt.Fprintln(stdio.Stderr, "warning: "+warning)
		}
		return source.Send(stdio.Stdout, nil)
	})
}

// pastDownload is the scratch copy of the files of one stream.
type pastDownload struct {
	task  *task
	grant command.PastGrant
	dir   string
	roots []*os.Root
}

func (d *pastDownload) close() {
	for _, root := range d.roots {
		root.Close()
	}
}

func (d *pastDownload) list(ctx context.Context, progress io.Writer) (*filecopy.Source, error) {
	if err := os.MkdirAll(d.dir, 0o700); err != nil {
		return nil, err
	}
	defer reportProgress(ctx, progress, d.grant.Backup, 0, func() int64 { return files.DirectorySize(d.dir) })()
	wanted := d.grant.Files[0]
	top, err := d.fetch(ctx, wanted)
	if err != nil {
		return nil, err
	}
	mounts := map[string]filecopy.Place{}
	for _, nested := range d.grant.Files[1:] {
		place, err := d.fetch(ctx, nested)
		if err != nil {
			return nil, err
		}
		mounts[strings.TrimPrefix(nested.Path, wanted.Path+"/")] = place
	}
	source, err := filecopy.ListWithMounts(top.Root, top.Path, path.Base(wanted.Path), mounts)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", wanted.Path, err)
	}
	return source, nil
}

// fetch downloads only the wanted path. If that does not yield it, a symbolic link may lead there, so it downloads the whole part.
func (d *pastDownload) fetch(ctx context.Context, wanted command.PastFiles) (filecopy.Place, error) {
	part := wanted.Part
	_, _, isKept := written.ParseVolumeName(part.Name)
	if wanted.Within != "." && !isKept {
		place, err := d.download(ctx, wanted, 0, func(ctx context.Context, dir string) error {
			return d.task.store.RestoreSome(ctx, part.Snapshot, dir, withJournals([]string{wanted.Within}))
		})
		if _, missing := errors.AsType[notSavedError](err); !missing {
			return place, err
		}
	}
	return d.download(ctx, wanted, part.Bytes, func(ctx context.Context, dir string) error {
		return d.task.downloadFiles(ctx, part.Snapshot, dir)
	})
}

// notSavedError reports a path that a download lacks.
type notSavedError struct{ module, backup, path string }

func (e notSavedError) Error() string {
	return fmt.Sprintf("backup %s has no %s; choose another time, or an ID from mesh backup ls %s", e.backup, e.path, e.module)
}

func (d *pastDownload) download(
	ctx context.Context, wanted command.PastFiles, expected int64, restore func(ctx context.Context, dir string) error,
) (none filecopy.Place, _ error) {
	dir, err := os.MkdirTemp(d.dir, "")
	if err != nil {
		return none, err
	}
	if err := whileSpaceLasts(ctx, dir, expected, func(ctx context.Context) error { return restore(ctx, dir) }); err != nil {
		return none, fmt.Errorf("download the %s of backup %s: %w", wanted.Part, d.grant.Backup, err)
	}
	place, info, err := d.open(dir, wanted)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return none, notSavedError{module: d.grant.Module, backup: d.grant.Backup, path: wanted.Path}
	case err != nil:
		return none, fmt.Errorf("read %s: %w", wanted.Path, err)
	case info.IsDir() && wanted.Part.DatabasesOnly:
		return none, fmt.Errorf("restore point %s has only the databases in %s; copy one of those, or choose another backup", d.grant.Backup, wanted.Path)
	}
	return place, nil
}

// open finds the wanted path in a download. Its root keeps the application's symbolic links from leading to the node's files.
func (d *pastDownload) open(dir string, wanted command.PastFiles) (place filecopy.Place, _ fs.FileInfo, _ error) {
	entries, err := os.ReadDir(dir)
	switch {
	case err != nil:
		return place, nil, err
	case len(entries) == 0:
		return place, nil, fs.ErrNotExist
	case len(entries) > 1:
		return place, nil, fmt.Errorf("snapshot %s has %d top-level entries, expected 1", wanted.Part.Snapshot, len(entries))
	case entries[0].IsDir():
		dir = filepath.Join(dir, entries[0].Name())
		place.Path = wanted.Within
	default: // the part is a single file
		place.Path = path.Join(entries[0].Name(), wanted.Within)
	}
	if _, kept, isKept := written.ParseVolumeName(wanted.Part.Name); isKept && wanted.Part.Kind == api.PartVolume {
		place.Path = layer.Volume{Path: kept, Dir: dir}.Locate(place.Path)
	}
	place.Root, err = os.OpenRoot(dir)
	if err != nil {
		return place, nil, err
	}
	d.roots = append(d.roots, place.Root)
	info, err := place.Root.Stat(place.Path)
	return place, info, err
}
