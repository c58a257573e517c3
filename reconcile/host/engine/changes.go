package engine

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
)

// Change is a path that a container has created or modified outside its mounts.
type Change struct {
	Path     string
	Added    bool // the image lacks it
	Mode     fs.FileMode
	Size     int64
	Modified time.Time
	Source   string // set by callers for a file that is mounted from the node, which Podman cannot copy
}

// Layer is the writable layer of a container.
type Layer struct {
	Created    time.Time
	WorkingDir string
	Changes    []Change
	Upper      string // the directory on the node that has the changed files, if it is known
}

// ReadLayer lists a container's changes, except the paths for which skip is true. It must then be true for all paths below too.
//
// The engine's own comparison reads the whole image, which takes seconds. On overlayfs, ReadLayer lists the upper directory instead.
func (e *Engine) ReadLayer(ctx context.Context, id string, skip func(name, workingDir string) bool) (layer Layer, err error) {
	return e.WalkLayer(ctx, id, func(name, workingDir string, _ bool) bool { return skip(name, workingDir) })
}

// WalkLayer is like [Engine.ReadLayer], but can skip a directory's files and still visit its subdirectories.
func (e *Engine) WalkLayer(ctx context.Context, id string, skip func(name, workingDir string, isDir bool) bool) (layer Layer, err error) {
	found, err := e.cli.ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if err != nil {
		return layer, wrapEngineError("inspect container", id, err)
	}
	layer.Created, _ = time.Parse(time.RFC3339Nano, found.Container.Created)
	if config := found.Container.Config; config != nil {
		layer.WorkingDir = config.WorkingDir
	}
	skipName := func(name string, isDir bool) bool { return skip(name, layer.WorkingDir, isDir) }
	if dirs := e.findOverlay(ctx, found.Container); dirs.upper != "" {
		layer.Upper = dirs.upper
		layer.Changes, err = walkUpperDirectory(ctx, dirs.upper, dirs.lower, skipName)
	} else {
		layer.Changes, err = e.diff(ctx, id, skipName)
	}
	return layer, err
}

func walkUpperDirectory(ctx context.Context, upper string, lower []string, skip func(string, bool) bool) (changes []Change, err error) {
	addedDirs := map[string]bool{}
	err = filepath.WalkDir(upper, func(file string, entry fs.DirEntry, err error) error {
		name := strings.TrimPrefix(file, upper)
		if name == "" {
			return err
		}
		if skip(name, entry.IsDir()) {
			if entry.IsDir() {
				return fs.SkipDir
			}
			return nil
		}
		var info fs.FileInfo
		if err == nil {
			info, err = entry.Info()
		}
		switch {
		case errors.Is(err, fs.ErrNotExist): // the container has just deleted it
			return nil
		case err != nil:
			return err
		case info.Mode()&fs.ModeDevice != 0: // a device marks a deletion
			return nil
		}
		added := addedDirs[filepath.Dir(name)] || !slices.ContainsFunc(lower, func(dir string) bool {
			_, err := os.Lstat(dir + name)
			return err == nil
		})
		if added && info.IsDir() {
			addedDirs[name] = true
		}
		changes = append(changes, Change{Path: name, Added: added, Mode: info.Mode(), Size: info.Size(), Modified: info.ModTime()})
		return ctx.Err()
	})
	return changes, err
}

// diff makes a call for each change. An archive would be quicker, but its times lack the fractions that tell a job's write from the
// copy that the job was given.
func (e *Engine) diff(ctx context.Context, id string, skip func(string, bool) bool) (changes []Change, _ error) {
	found, err := e.cli.ContainerDiff(ctx, id, client.ContainerDiffOptions{})
	if err != nil {
		return nil, wrapEngineError("list the changes of container", id, err)
	}
	parents := map[string]bool{}
	for _, item := range found.Changes {
		parents[filepath.Dir(item.Path)] = true
	}
	for _, item := range found.Changes {
		if item.Kind == container.ChangeDelete || skip(item.Path, parents[item.Path]) {
			continue
		}
		stat, err := e.statPath(ctx, id, item.Path)
		if err != nil {
			return nil, err
		}
		changes = append(changes, Change{Path: item.Path, Added: item.Kind == container.ChangeAdd, Mode: stat.Mode, Size: stat.Size, Modified: stat.Mtime})
	}
	return changes, nil
}

func (e *Engine) statPath(ctx context.Context, id, name string) (container.PathStat, error) {
	found, err := e.cli.ContainerStatPath(ctx, id, client.ContainerStatPathOptions{Path: name})
	err = wrapEngineError("inspect the container's", name, err)
	if errors.Is(err, ErrNotFound) { // just deleted, or a link that Podman cannot follow
		return container.PathStat{Mode: fs.ModeIrregular}, nil
	}
	return found.Stat, err
}

// OpenPath returns a tar archive of a container's file or directory. The names in it start with the last element of name.
func (e *Engine) OpenPath(ctx context.Context, id, name string) (io.ReadCloser, error) {
	found, err := e.cli.CopyFromContainer(ctx, id, client.CopyFromContainerOptions{SourcePath: name})
	return found.Content, wrapEngineError("read the container's", name, err)
}

// Unpack extracts a tar archive in the root directory of a container, which need not run.
func (e *Engine) Unpack(ctx context.Context, id string, archive io.Reader) error {
	_, err := e.cli.CopyToContainer(ctx, id, client.CopyToContainerOptions{DestinationPath: "/", Content: archive})
	return wrapEngineError("copy files into container", id, err)
}

// FindLink returns the symbolic link that a path in a container is or passes through, and its target. Both are "" if there is none.
func (e *Engine) FindLink(ctx context.Context, id, name string) (link, target string) {
	for ; name != filepath.Dir(name); name = filepath.Dir(name) {
		found, err := e.cli.ContainerStatPath(ctx, id, client.ContainerStatPathOptions{Path: name})
		if err == nil && found.Stat.Mode&fs.ModeSymlink != 0 {
			link, target = name, found.Stat.LinkTarget
		}
	}
	return link, target
}
