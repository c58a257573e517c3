package host

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/projectdir"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

// projectDirectories lets a project directory take part in a volume's rename, without copying anything. A renamed directory
// gets a volume that is bound to it. A volume that is renamed to a directory gets a symbolic link in that directory's place.
type projectDirectories struct{ layout Layout }

// list returns the value of [projectdir.InventoryKey].
func (d projectDirectories) list() (paths []string) {
	found, _ := fs.Glob(os.DirFS(d.layout.Path("/")), projectdir.Pattern[1:]) // the pattern is valid
	for _, name := range found {
		if info, err := os.Stat(d.layout.Path("/" + name)); err == nil && info.IsDir() {
			paths = append(paths, "/"+name)
		}
	}
	return paths
}

// locate returns the path on this machine for a directory's name, or "" for a volume's.
func (d projectDirectories) locate(module, name string) string {
	declared := projectdir.Path(module, name)
	if declared == "" {
		return ""
	}
	return d.layout.Path(declared)
}

// link makes a name lead to a volume's data, if it is that of a directory.
func (d projectDirectories) link(name string, v schema.Volume) error {
	dir := d.locate(v.Module, name)
	if dir == "" || dir == v.Path {
		return nil
	}
	if target, _ := os.Readlink(dir); target == v.Path {
		return nil
	}
	if err := files.MakeParents(dir); err != nil {
		return err
	}
	err := os.Symlink(v.Path, dir)
	if errors.Is(err, fs.ErrExist) {
		return command.Refuse(command.Refused, "module %s already has another directory %s", v.Module, name)
	}
	if err != nil {
		return err
	}
	return files.SyncDirectory(filepath.Dir(dir))
}

// isMounted reports whether a mount gets a volume's data by the name of a directory.
func (d projectDirectories) isMounted(v schema.Volume, m engine.Mount) bool {
	return m.Source != "" && slices.ContainsFunc(v.Names(), func(name string) bool { return d.locate(v.Module, name) == m.Source })
}

// remove deletes the links to a deleted volume, and the directory to which it was bound.
func (d projectDirectories) remove(v schema.Volume) error {
	for _, name := range v.Names() {
		if dir := d.locate(v.Module, name); dir != "" {
			if err := os.RemoveAll(dir); err != nil {
				return err
			}
		}
	}
	return nil
}

// bindDirectory gives a project directory a volume, unless it has one. It ignores the name of a volume.
func (vs *volumeStore) bindDirectory(ctx context.Context, module, name string) error {
	dir := vs.directories().locate(module, name)
	if dir == "" || vs.adopted.all()[module+"/"+name] != "" {
		return nil
	}
	if _, err := os.Stat(dir); err != nil {
		return command.Refuse(command.NotRunning, "module %s has no directory %s on node %s", module, name, vs.cfg.Node)
	}
	labels := vs.ownerLabels()
	labels[engine.LabelModule] = module
	labels[engine.LabelVolume] = name
	engineName := fmt.Sprintf("%s%s.%s._%.12s", volumePrefix, vs.cfg.Node, module, strings.TrimPrefix(sha256OfStrings(name), "sha256:"))
	return vs.engine.EnsureBoundVolume(ctx, engineName, dir, labels)
}

func (vs *volumeStore) directories() projectDirectories { return projectDirectories{vs.layout} }
