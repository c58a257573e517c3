package engine

import (
	"context"
	"errors"
	"fmt"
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

// maxStatCalls bounds the time that [Engine.ReadLayer] takes without overlayfs. Further paths count as just written.
const maxStatCalls = 200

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
	if upper, lower := overlayDirectories(found.Container); upper != "" {
		layer.Upper = upper
		layer.Changes, err = walkUpperDirectory(ctx, upper, lower, skipName)
	} else {
		layer.Changes, err = e.diff(ctx, id, skipName)
	}
	return layer, err
}

// overlayDirectories returns nothing unless this process can read all layers.
func overlayDirectories(c container.InspectResponse) (upper string, lower []string) {
	var lowerList string
	if c.GraphDriver != nil {
		upper, lowerList = c.GraphDriver.Data["UpperDir"], c.GraphDriver.Data["LowerDir"]
	}
	if upper == "" && c.State != nil && c.State.Pid > 0 { // Docker's containerd image store does not report them
		mounts, _ := os.ReadFile(fmt.Sprintf("/proc/%d/mounts", c.State.Pid))
		upper, lowerList = rootOverlayOption(string(mounts), "upperdir"), rootOverlayOption(string(mounts), "lowerdir")
	}
	lower = strings.Split(lowerList, ":")
	for _, dir := range append([]string{upper}, lower...) {
		if _, err := os.Stat(dir); err != nil || !filepath.IsAbs(dir) {
			return "", nil
		}
	}
	return upper, lower
}

func rootOverlayOption(mounts, name string) string {
	for line := range strings.Lines(mounts) {
		if fields := strings.Fields(line); len(fields) > 3 && fields[1] == "/" && fields[2] == "overlay" {
			_, rest, _ := strings.Cut(fields[3], ","+name+"=")
			value, _, _ := strings.Cut(rest, ",")
			return value
		}
	}
	return ""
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

func (e *Engine) diff(ctx context.Context, id string, skip func(string, bool) bool) (changes []Change, _ error) {
	found, err := e.cli.ContainerDiff(ctx, id, client.ContainerDiffOptions{})
	if err != nil {
		return nil, wrapEngineError("list the changes of container", id, err)
	}
	parents, calls := map[string]bool{}, 0
	for _, item := range found.Changes {
		parents[filepath.Dir(item.Path)] = true
	}
	for _, item := range found.Changes {
		change := Change{Path: item.Path, Added: item.Kind == container.ChangeAdd, Size: 1, Modified: time.Now()}
		switch {
		case item.Kind == container.ChangeDelete || skip(item.Path, parents[item.Path]):
			continue
		case parents[item.Path]:
			change.Mode = fs.ModeDir
		case calls < maxStatCalls || !change.Added: // only the time tells a changed file of the image from one with a new owner
			calls++
			stat, err := e.cli.ContainerStatPath(ctx, id, client.ContainerStatPathOptions{Path: item.Path})
			if err = wrapEngineError("inspect the container's", item.Path, err); errors.Is(err, ErrNotFound) {
				stat.Stat.Mode = fs.ModeIrregular // just deleted, or a link that Podman cannot follow
			} else if err != nil {
				return nil, err
			}
			change.Mode, change.Size, change.Modified = stat.Stat.Mode, stat.Stat.Size, stat.Stat.Mtime
		}
		changes = append(changes, change)
	}
	return changes, nil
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
