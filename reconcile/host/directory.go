package host

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

func (pw *pathWriter) applyDirectory(p *modulePlan, w DesiredResource) error {
	created, err := pw.makeDirectory(p, w.Path, w.Mode, w.Owner)
	if err != nil {
		return err
	}
	if created || pw.owned.get(w.ID).Path != "" {
		return pw.recordOwnedPath(p, w)
	}
	return nil
}

// makeDirectory creates a declared directory or updates its mode and owner, and reports whether it created
// the directory.
func (pw *pathWriter) makeDirectory(p *modulePlan, declared, mode, owner string) (bool, error) {
	pw.locks.directories.Lock()
	defer pw.locks.directories.Unlock()
	outer := p.containerWritableAncestor(path.Clean(declared))
	if outer == "" {
		return files.MakeDirectory(pw.layout.Path(declared), mode, owner)
	}
	created, err := makeDirectoryIn(pw.layout.Path(outer), "."+path.Clean(declared)[len(outer):], mode, owner)
	if err != nil {
		err = fmt.Errorf("set up directory %s: %w (a container can write to %s, so symlinks must not point outside that directory)", declared, err, outer)
	}
	return created, err
}

// containerWritableAncestor returns the topmost ancestor of dir that is mounted read-write in one of the
// module's containers, or "" if there is none. Mounts outside the module's directory resources are ignored.
func (p *modulePlan) containerWritableAncestor(dir string) (outer string) {
	for _, container := range p.resources {
		for _, m := range container.Mounts {
			source := path.Clean(m.Source)
			declared := slices.ContainsFunc(p.resources, func(w DesiredResource) bool {
				return w.Type == schema.TypeDirectory && subpath.Within(source, path.Clean(w.Path))
			})
			if declared && !m.ReadOnly && subpath.Within(path.Dir(cmp.Or(outer, dir)), source) {
				outer = source
			}
		}
	}
	return outer
}

// makeDirectoryIn is like [files.MakeDirectory] for a path inside baseDir. It refuses to follow a symlink
// that leads outside baseDir.
func makeDirectoryIn(baseDir, relativePath, mode, owner string) (created bool, err error) {
	ids, ownerErr := files.ParseOwner(owner)
	bits, modeErr := files.ParseMode(mode, 0o755)
	if err := errors.Join(ownerErr, modeErr, os.MkdirAll(baseDir, 0o755)); err != nil {
		return false, err
	}
	root, err := os.OpenRoot(baseDir)
	if err != nil {
		return false, err
	}
	defer root.Close()
	if err := root.MkdirAll(filepath.Dir(relativePath), 0o755); err != nil {
		return false, err
	}
	if err = root.Mkdir(relativePath, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return false, err
	}
	created = err == nil
	dir, err := root.OpenFile(relativePath, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return created, err
	}
	defer dir.Close()
	if err = dir.Chown(ids.UID, ids.GID); err == nil && (created || mode != "") {
		err = dir.Chmod(bits)
	}
	return created, errors.Join(err, dir.Sync())
}

// chownedByContainer reports whether a container probably changed the owner of directory w. It assumes so if
// the owner has changed and a container mounts the directory read-write.
//
// Database containers chown their data directory at startup, and would lose access if the host restored the
// owner.
func (ob *observer) chownedByContainer(w DesiredResource, info fs.FileInfo, s machineSnapshot) bool {
	owner, err := files.ParseOwner(w.Owner)
	if err != nil || owner.Owns(info) || cmp.Or(ob.owned.get(w.ID).Spec, ob.releases.findResource(w.ID).Spec) != w.Spec {
		return false
	}
	return slices.ContainsFunc(s.allContainers(), func(c engine.Container) bool {
		return schema.ModuleOf(c.Resource()) == schema.ModuleOf(w.ID) && slices.ContainsFunc(c.Mounts, func(m engine.Mount) bool {
			return m.Writable && m.Source != "" && subpath.Within(ob.layout.Path(w.Path), m.Source)
		})
	})
}
