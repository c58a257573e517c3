package layer

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

// whiteoutPrefix starts the names with which fuse-overlayfs marks deletions. A container does not see them.
const whiteoutPrefix = ".wh."

var errIncomplete = errors.New("the container engine's copy is incomplete")

// entryFunc handles an entry of an archive. The name is relative to the archive's root.
type entryFunc func(name string, h *tar.Header, content io.Reader) error

// Opener is [engine.Engine.OpenPath] for one container.
type Opener func(name string) (io.ReadCloser, error)

// forEachEntry calls do for the entries below name, with names relative to it. A missing path has none.
func (open Opener) forEachEntry(name string, do entryFunc) error {
	stream, err := open(name)
	if errors.Is(err, engine.ErrNotFound) {
		return nil
	} else if err != nil {
		return err
	}
	defer stream.Close()
	relative := func(name string) string {
		_, rest, _ := strings.Cut(strings.TrimPrefix(name, "/"), "/")
		return path.Clean(rest)
	}
	for archive := tar.NewReader(stream); ; {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("read %s: %w", name, err)
		}
		if h.Typeflag == tar.TypeLink {
			h.Linkname = relative(h.Linkname)
		}
		if err := do(relative(h.Name), h, archive); err != nil {
			return err
		}
	}
}

// forEachEntryChecked is like forEachEntry, but returns errIncomplete if the archive lacks a file of the layer. Podman holds no
// mount during a copy, so its clean-up after an exit can remove the files.
func (open Opener) forEachEntryChecked(l engine.Layer, name string, do entryFunc) error {
	received := map[string]bool{}
	err := open.forEachEntry(name, func(relative string, h *tar.Header, content io.Reader) error {
		received[path.Join(name, relative)] = true
		return do(relative, h, content)
	})
	if err != nil {
		return err
	}
	for _, c := range l.Changes {
		if !received[c.Path] && belongsInArchive(l, c, name) {
			return fmt.Errorf("%w: it lacks %s; check the engine's log, and try again", errIncomplete, c.Path)
		}
	}
	return nil
}

// retryIncomplete repeats read while it returns errIncomplete. The files may change between two attempts.
func retryIncomplete(read func() error) error {
	policy := backoff.Policy{Delay: 100 * time.Millisecond, Attempts: 4, Retryable: func(err error) bool { return errors.Is(err, errIncomplete) }}
	return backoff.Retry(context.Background(), policy, read)
}

// belongsInArchive reports whether the archive of root is known to need an entry for a change.
func belongsInArchive(l engine.Layer, c engine.Change, root string) bool {
	if c.Source != "" || !subpath.Within(c.Path, root) || strings.HasPrefix(path.Base(c.Path), whiteoutPrefix) {
		return false
	}
	isLink := c.Mode&fs.ModeSymlink != 0 && c.Path != root // Podman follows a link at the root
	if !c.Mode.IsRegular() && !c.Mode.IsDir() && !isLink {
		return false
	}
	if l.Upper == "" { // the engine's list does not tell every file from a socket
		return c.Path == root
	}
	// A running container may have deleted the file, and may since have created it again, as SQLite does with its journal.
	now, err := os.Lstat(l.Upper + c.Path)
	return err == nil && now.ModTime().Equal(c.Modified)
}
