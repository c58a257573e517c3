// Package workerpaths decides which of a module's containers share a kept path.
//
// A worker is another container with the image of the one that keeps the path, its owner. The controller offers it the owner's
// volume in [schema.PathRules.Shared]. The host makes the final decision, because only it sees the image and the worker's files.
package workerpaths

import (
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
	"github.com/mesh-control/mesh/schema"
)

// HasImageOf reports whether r is another container with the owner's image.
func HasImageOf(r, owner schema.Resource) bool {
	areContainers := r.Type == schema.TypeContainer && owner.Type == schema.TypeContainer
	return areContainers && path.Base(r.ID) != path.Base(owner.ID) && r.Image == owner.Image && r.Artifact == owner.Artifact
}

// CanShare reports whether the declarations and the module's rules let a worker see a kept path.
func CanShare(worker, owner schema.Resource, kept string, rules []api.PathRule) bool {
	isReplica := path.Base(copies.First(worker)) == path.Base(copies.First(owner)) // as in Compose, each has its own files
	if !HasImageOf(worker, owner) || isReplica {
		return false
	}
	isOwnRule := func(r api.PathRule) bool { // a kept path overrides the discarding of its parent, as in the owner
		return r.Container == path.Base(worker.ID) && (within(r.Path, kept) || (r.Keep && within(kept, r.Path)))
	}
	hasFile := slices.ContainsFunc(slices.Concat(worker.Files, owner.Files), func(f schema.ContainerFile) bool { return within(f.Target, kept) })
	isMounted := slices.ContainsFunc(slices.Concat(MountTargets(worker), MountTargets(owner)), func(target string) bool { return within(kept, target) })
	return !hasFile && !isMounted && !slices.ContainsFunc(rules, isOwnRule)
}

// Offered returns the names of the other containers' volumes that a worker can share. No two have the same path.
func Offered(worker schema.Resource, module []schema.Resource, rules []api.PathRule) (volumes []string) {
	owners := map[string]string{} // by path
	for _, owner := range module {
		for _, rule := range rules {
			if !rule.Keep || rule.Container != path.Base(owner.ID) || owners[rule.Path] != "" || !CanShare(worker, owner, rule.Path, rules) {
				continue
			}
			owners[rule.Path] = rule.Container
			volumes = append(volumes, volumeName(rule.Container, rule.Path))
		}
	}
	return volumes
}

// MountTargets returns the paths of a container's mounts and tmpfs.
func MountTargets(r schema.Resource) (targets []string) {
	for _, m := range r.Mounts {
		targets = append(targets, path.Clean(m.Target))
	}
	for _, entry := range r.Tmpfs {
		target, _, _ := strings.Cut(entry, ":")
		targets = append(targets, path.Clean(target))
	}
	return targets
}

// volumeName and within repeat written.VolumeName and subpath.Within, which package compose must not link.
func volumeName(container, kept string) string { return container + ":kept:" + kept }

func within(name, dir string) bool {
	return strings.HasPrefix(name+"/", strings.TrimSuffix(dir, "/")+"/")
}
