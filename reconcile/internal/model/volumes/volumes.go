// Package volumes finds the volumes whose data a new version of a module would no longer see. A project directory counts as a
// volume, by a name such as "./data".
package volumes

import (
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/projectdir"
	"github.com/mesh-control/mesh/schema"
)

// Version is a manifest and what is known about its images, by artifact name.
type Version struct {
	Manifest schema.Manifest
	Images   map[string]schema.ImageFacts
}

// Mount is a container's use of a volume.
type Mount struct {
	Container, Volume, Target string

	image   string // digest
	hasData bool
}

// Replacement is a volume with data, and the one that takes its place.
type Replacement struct {
	Old, New Mount
	Empty    bool // the new volume does not exist yet
}

// Replaced compares two versions of a module on a node. existing lists the module's volumes there. A volume that is
// dropped together with its container, or one that is only added, is no replacement.
func Replaced(before, after Version, existing []schema.Volume) (found []Replacement) {
	indexOf := func(m Mount) int {
		return slices.IndexFunc(existing, func(v schema.Volume) bool { return v.HasName(m.Volume) })
	}
	sameVolume := func(a, b Mount) bool { return a.Volume == b.Volume || (indexOf(a) >= 0 && indexOf(a) == indexOf(b)) }
	was := before.mounts(existing, nil)
	will := after.mounts(existing, was)
	// without returns the mounts whose container lacks that volume in the other version.
	without := func(mounts, others []Mount, other Version) []Mount {
		return slices.DeleteFunc(slices.Clone(mounts), func(m Mount) bool {
			return slices.ContainsFunc(others, func(o Mount) bool {
				return sameVolume(m, o) && (o.Container == m.Container || !other.has(m.Container))
			})
		})
	}
	left := slices.DeleteFunc(without(was, will, after), func(m Mount) bool { return !m.hasData || indexOf(m) < 0 })
	added := without(will, was, before)
	renamed := func(old, next Mount) bool { return !after.has(old.Container) && !before.has(next.Container) }
	for _, replaces := range []func(old, next Mount) bool{ // the most certain first
		func(old, next Mount) bool { return old.Container == next.Container && old.Target == next.Target },
		func(old, next Mount) bool { return old.image == next.image && old.Target == next.Target },
		func(old, next Mount) bool { return old.Container == next.Container && overlap(old.Target, next.Target) },
		func(old, next Mount) bool { return old.Container == next.Container },
		func(old, next Mount) bool { return overlap(old.Target, next.Target) },
		func(old, next Mount) bool { return renamed(old, next) && old.image == next.image },
	} {
		for _, old := range left {
			for _, next := range added {
				paired := func(r Replacement) bool { return r.Old.Volume == old.Volume || r.New.Volume == next.Volume }
				if replaces(old, next) && !sameVolume(old, next) && !slices.ContainsFunc(found, paired) {
					found = append(found, Replacement{Old: old, New: next, Empty: indexOf(next) < 0})
				}
			}
		}
	}
	return found
}

// Reused returns a new mount that would share a renamed volume with another, because it has one of its other names.
func Reused(before, after Version, existing []schema.Volume) (added, other Mount, found bool) {
	was := before.mounts(existing, nil)
	will := after.mounts(existing, was)
	for _, v := range existing {
		users := slices.DeleteFunc(slices.Clone(will), func(m Mount) bool { return !v.HasName(m.Volume) })
		for _, added := range users {
			hadIt := slices.ContainsFunc(was, func(m Mount) bool {
				return v.HasName(m.Volume) && m.Container == added.Container && m.Target == added.Target
			})
			for _, other := range users {
				movedPath := added.isOfImage() && other.isOfImage() && added.Container == other.Container // both may be inferred
				if !hadIt && other.Volume != added.Volume && !movedPath {
					return added, other, true
				}
			}
		}
	}
	return added, other, false
}

func (m Mount) isOfImage() bool { return m.Volume == m.Container+":"+m.Target }

func overlap(a, b string) bool {
	return strings.HasPrefix(a+"/", b+"/") || strings.HasPrefix(b+"/", a+"/")
}

func (v Version) has(container string) bool {
	return slices.ContainsFunc(v.Manifest.Resources, func(r schema.Resource) bool { return r.ID == container })
}

// mounts lists the declared volumes, and those that the host creates for each VOLUME of an image.
func (v Version) mounts(existing []schema.Volume, earlier []Mount) (all []Mount) {
	for _, r := range v.Manifest.Resources {
		repository, digest, _ := strings.Cut(r.Image, "@")
		for _, m := range r.Mounts {
			if name := projectdir.NameOf(v.Manifest.Module, m); name != "" {
				all = append(all, Mount{r.ID, name, path.Clean(m.Target), digest, !m.ReadOnly && !m.Disposable})
			}
		}
		facts, known := v.Images[path.Base(repository)]
		if !known {
			facts.Volumes = inferImageVolumes(r.ID, digest, existing, earlier)
		}
		for _, target := range facts.Volumes {
			if r.Type == schema.TypeContainer && !r.HasMountAt(target) {
				all = append(all, Mount{r.ID, r.ID + ":" + target, target, digest, true})
			}
		}
	}
	return all
}

// inferImageVolumes stands in for the facts that an older builder does not report. It uses the volumes that the host
// has created for the container, or for the same image.
func inferImageVolumes(container, image string, existing []schema.Volume, earlier []Mount) (paths []string) {
	for _, v := range existing {
		for _, name := range v.Names() {
			target, ok := strings.CutPrefix(name, container+":")
			if ok = ok && path.IsAbs(target); ok && v.InUse { // a kept path has another name
				paths = slices.Insert(paths, 0, target) // preferred to one that an earlier release left behind
			} else if ok {
				paths = append(paths, target)
			}
		}
	}
	for _, m := range earlier {
		if m.image == image && m.isOfImage() && !slices.Contains(paths, m.Target) {
			paths = append(paths, m.Target)
		}
	}
	return paths
}
