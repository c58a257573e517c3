package images

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/mesh-control/mesh/catalogue/source/gitserve"
	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/internal/install/packaged"
	"github.com/mesh-control/mesh/internal/install/releasefile"
	"github.com/mesh-control/mesh/registry"
)

// Release specifies how a mesh gets the files that the installer's package omits.
type Release struct {
	URL   string
	Defer bool // leave each download to the file's first use
}

// push imports an image under a name.
func (im Importer) push(ctx context.Context, client *registry.Client, image carried.Image, name string) error {
	omitted, err := releasefile.Omitted(image.Dir)
	if err != nil {
		return err
	}
	if len(omitted) == 0 {
		return client.PushLayoutPlatform(ctx, image.Dir, name)
	}
	ctx = registry.WithUpstream(ctx, registry.UpstreamOptions{Note: func(line string) { fmt.Fprintln(im.Out, "     ", line) }})
	return client.PushReleaseLayout(ctx, registry.ReleaseLayout{Dir: image.Dir, URL: im.Release.URL, Defer: im.Release.Defer}, name)
}

// ImportPrograms gives the builders a carried directory's programs, if it has any.
func (im Importer) ImportPrograms(ctx context.Context, client *registry.Client, carriedDir string) error {
	programs := filepath.Join(carriedDir, packaged.Dir)
	if !files.Exists(filepath.Join(programs, packaged.IndexFile)) {
		return nil
	}
	image, err := os.MkdirTemp(im.Layout.TempDir(), "programs-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(image)
	if err := carried.WritePrograms(programs, image); err != nil {
		return err
	}
	_, err = client.PushLayout(ctx, image, packaged.Image)
	return err
}

// DefersDownloads reports whether a mesh was installed with [Release.Defer].
func DefersDownloads(l layout.Layout) (bool, error) {
	var record imageRecord
	if err := files.ReadJSON(l.Path(layout.ImageRecordFile), &record); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	return record.Deferred, nil
}

// ImportGoModules copies a carried directory's Go modules to the directory that the catalogue serves.
func (im Importer) ImportGoModules(ctx context.Context, carriedDir string) error {
	from, to := filepath.Join(carriedDir, gitserve.GoProxy), im.Layout.NodePath(layout.Repositories+"/"+gitserve.GoProxy)
	if !files.Exists(from) {
		return nil
	}
	isLink := func(name string) bool { return strings.HasSuffix(name, releasefile.LinkSuffix) }
	if err := fsutil.CopyChangedFilesExcept(from, to, isLink); err != nil {
		return err
	}
	if im.Release.Defer && im.Release.URL == "" {
		return nil // builds get the omitted modules from their next proxy
	}
	omitted, err := releasefile.Omitted(from)
	if err != nil {
		return err
	}
	maps.DeleteFunc(omitted, func(name string, _ releasefile.Link) bool { return files.Exists(filepath.Join(to, name)) })
	for name, link := range omitted {
		link.Release = im.Release.URL
		if file := filepath.Join(to, name); im.Release.Defer {
			err = errors.Join(fsutil.WriteJSON(file+releasefile.LinkSuffix, link), os.Chmod(file+releasefile.LinkSuffix, 0o644))
		} else {
			fmt.Fprintf(im.Out, "      downloading %s\n", name)
			err = link.Save(ctx, registry.IdleTimeout(http.DefaultTransport, registry.DefaultIdle), file)
		}
		if err != nil {
			return fmt.Errorf("%s: %w; %s", name, err, releasefile.Remedy)
		}
	}
	return nil
}
