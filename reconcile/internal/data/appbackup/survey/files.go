package survey

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
	"github.com/mesh-control/mesh/schema"
)

// Files returns the volumes and paths of a version of a module on a node, and the data that is still in its containers.
func (s *Survey) Files(module, node string, manifest schema.Manifest) []api.BackupPart {
	parts := s.MountedFiles(module, node, manifest)
	if ServesDatabases(manifest) {
		return parts
	}
	for _, v := range s.pending {
		part := api.BackupPart{Kind: api.PartVolume, Name: v.Name, Node: node}
		if v.Module == module && v.Node == node && imageVolumeName(manifest, v.Volume) != "" && IndexOfPart(parts, part) < 0 {
			parts = append(parts, part)
		}
	}
	return parts
}

// AddWritten adds the data that a node has found in its containers since its last report, unless a rule discards it.
func (s *Survey) AddWritten(node string, paths []written.Path) {
	for _, found := range paths {
		module, container, _ := strings.Cut(found.Resource, "/")
		if found.Storable && !s.discardsWritten(found) {
			v := schema.Volume{Module: module, Name: written.VolumeName(container, found.Path), InUse: true}
			s.pending = append(s.pending, api.Volume{Node: node, Volume: v})
		}
	}
}

// Unstorable returns the data and keys among a node's paths that no backup or move can include, such as those of a container with
// several copies.
func (s *Survey) Unstorable(paths []written.Path) []written.Path {
	return slices.DeleteFunc(slices.Clone(paths), func(found written.Path) bool {
		// Beside storable data, the host also lists the start-up's other files.
		hasStorable := slices.ContainsFunc(paths, func(other written.Path) bool { return other.Storable && other.Resource == found.Resource })
		return found.Storable || (found.Startup && hasStorable) || s.discardsWritten(found)
	})
}

func (s *Survey) discardsWritten(found written.Path) bool {
	module, container, _ := strings.Cut(copies.Original(found.Resource), "/")
	return slices.ContainsFunc(s.Mesh.PathRules[module], func(r api.PathRule) bool {
		return !r.Keep && r.Container == container && subpath.Within(found.Path, r.Path)
	})
}

// MountedFiles returns the volumes and paths of a version of a module on a node.
func (s *Survey) MountedFiles(module, node string, manifest schema.Manifest) (parts []api.BackupPart) {
	if ownmodules.InMeshBackup.Includes(module) || ServesDatabases(manifest) {
		return nil
	}
	storage := compose.LocalStorage(manifest)
	for _, name := range storage.Paths {
		contains := func(outer string) bool {
			return outer != name && strings.HasPrefix(name, strings.TrimSuffix(outer, "/")+"/")
		}
		if !slices.ContainsFunc(storage.Paths, contains) {
			parts = append(parts, api.BackupPart{Kind: api.PartPath, Name: name, Node: node})
		}
	}
	for _, name := range storage.Volumes {
		parts = append(parts, api.BackupPart{Kind: api.PartVolume, Name: name, Node: node})
	}
	for _, v := range s.Volumes[module] {
		if !v.InUse && s.discards(module, v.Name) {
			continue
		}
		if name := imageVolumeName(manifest, v.Volume); v.Node == node && name != "" && !slices.ContainsFunc(storage.Volumes, v.HasName) {
			parts = append(parts, api.BackupPart{Kind: api.PartVolume, Name: name, Node: node})
		}
	}
	return parts
}

// imageVolumeName returns the name under which one of the manifest's containers gets a volume for a VOLUME, or "". It
// does not depend on v.InUse, which is false while the module is stopped.
func imageVolumeName(manifest schema.Manifest, v schema.Volume) string {
	for _, name := range v.Names() {
		for _, r := range manifest.Resources {
			target, isOwn := strings.CutPrefix(name, r.ID+":")
			if isOwn && !slices.ContainsFunc(r.Mounts, func(m schema.Mount) bool { return m.Target == target }) {
				return name
			}
		}
	}
	return ""
}

// discards reports whether a volume belongs to a path that is no longer kept.
func (s *Survey) discards(module, volume string) bool {
	container, kept, ok := written.ParseVolumeName(volume)
	return ok && slices.Contains(s.Mesh.PathRules[module], api.PathRule{Container: container, Path: kept})
}

// HasVolume reports whether a part is a volume that exists on a node.
func (s *Survey) HasVolume(module, node string, part api.BackupPart) bool {
	return part.Kind == api.PartVolume && slices.ContainsFunc(s.Volumes[module], func(v api.Volume) bool { return v.Node == node && v.HasName(part.Name) })
}

// CheckMounted refuses to restore a volume that the module would not see. It may also hold the only copy of later writes.
func (s *Survey) CheckMounted(module, node string, part api.BackupPart) error {
	manifest := s.ManifestOn(module, node)
	if part.Kind != api.PartVolume || manifest.Module == "" { // a path is checked when it is resolved
		return nil
	}
	if imageVolumeName(manifest, schema.Volume{Name: part.Name}) != "" { // the node may not have reported such a volume yet
		return s.checkCanKeep(module, part)
	}
	for _, mounted := range s.Files(module, node, manifest) {
		renamed := func(v api.Volume) bool { return v.Node == node && v.HasName(mounted.Name) && v.HasName(part.Name) }
		if mounted.Name == part.Name || slices.ContainsFunc(s.Volumes[module], renamed) {
			return nil
		}
	}
	return &api.Error{
		Code: api.CodeBlocked, Message: fmt.Sprintf("the version of %s on %s stores no data in the backup's %s", module, node, part),
		Remedy: "return to the backup's version with --with-version or mesh rollback " + module + ", or choose another backup",
	}
}

// checkCanKeep refuses to restore a kept path that the container would not get.
func (s *Survey) checkCanKeep(module string, part api.BackupPart) error {
	container, kept, ok := written.ParseVolumeName(part.Name)
	if ok && s.discards(module, part.Name) {
		return &api.Error{
			Code: api.CodeBlocked, Message: fmt.Sprintf("%s discards %s, so it would not see the restored files", module, kept),
			Remedy: fmt.Sprintf("first run mesh volume add %s/%s %s", module, container, compose.QuoteGrant(kept)),
		}
	}
	return nil
}
