package volumes

import (
	"path"
	"slices"

	"github.com/mesh-control/mesh/internal/protocol/projectdir"
	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/schema"
)

// Drop is a mount with data that a container loses, and that no other volume replaces.
type Drop struct {
	Mount
	// Kept is the name under which the volume would become a kept path of the container, or "" if it cannot.
	Kept string
}

// Dropped returns the mounts whose data no container would see any more, although their own container remains.
func Dropped(before, after Version, existing []schema.Volume, directories []string) (found []Drop) {
	was := before.mounts(existing, nil)
	will := after.mounts(existing, was)
	replaced := Replaced(before, after, existing)
	for _, old := range was {
		i := slices.IndexFunc(existing, func(v schema.Volume) bool { return v.HasName(old.Volume) })
		next, remains := after.container(old.Container)
		if !old.hasData || i < 0 || !remains || before.isVM(old.Container) {
			continue
		}
		isMounted := slices.ContainsFunc(will, func(m Mount) bool { return existing[i].HasName(m.Volume) })
		isReplaced := slices.ContainsFunc(replaced, func(r Replacement) bool { return r.Old.Volume == old.Volume })
		isListed := slices.ContainsFunc(found, func(d Drop) bool { return d.Volume == old.Volume && d.Kept == "" })
		if isMounted || isReplaced || isListed {
			continue
		}
		drop := Drop{Mount: old}
		if !next.HasMountAt(old.Target) && written.CheckKeepable(old.Target) == nil {
			drop.Kept = written.VolumeName(old.Container, old.Target)
		}
		if !existing[i].HasName(drop.Kept) {
			found = append(found, drop)
		}
	}
	return append(found, droppedPaths(before, after, directories)...)
}

// droppedPaths is [Dropped] for the mounts that have no name: a single file in a project directory, and a path of the node that a
// volume or project directory replaces.
func droppedPaths(before, after Version, directories []string) (found []Drop) {
	module := before.Manifest.Module
	for _, r := range before.Manifest.Resources {
		next, remains := after.container(r.ID)
		for _, m := range r.Mounts {
			if !remains || projectdir.NameOf(module, m) != "" || m.ReadOnly || m.Disposable || after.mountsPath(m.Source) {
				continue
			}
			isInProject := slices.ContainsFunc(directories, func(dir string) bool { return subpath.Within(m.Source, dir) })
			isReplaced := slices.ContainsFunc(next.Mounts, func(other schema.Mount) bool {
				return path.Clean(other.Target) == path.Clean(m.Target) && projectdir.NameOf(module, other) != ""
			})
			if isInProject || isReplaced {
				found = append(found, Drop{Mount: Mount{Container: r.ID, Volume: m.Source, Target: path.Clean(m.Target)}})
			}
		}
	}
	return found
}

// Kind returns the word for the mount's storage.
func (m Mount) Kind() string {
	switch {
	case path.IsAbs(m.Volume):
		return "path"
	case projectdir.Path("", m.Volume) != "":
		return "directory"
	}
	return "volume"
}

func (v Version) container(id string) (schema.Resource, bool) {
	for _, r := range v.Manifest.Resources {
		if r.ID == id && r.Type == schema.TypeContainer {
			return r, true
		}
	}
	return schema.Resource{}, false
}

// isVM reports whether a container runs a VM, whose volume is a disk and not a directory of its guest.
func (v Version) isVM(id string) bool {
	r, _ := v.container(id)
	_, isVM := vm.ConfigOf(r)
	return isVM
}

func (v Version) mountsPath(name string) bool {
	return slices.ContainsFunc(v.Manifest.Resources, func(r schema.Resource) bool {
		return slices.ContainsFunc(r.Mounts, func(m schema.Mount) bool { return m.Source != "" && subpath.Within(name, m.Source) })
	})
}
