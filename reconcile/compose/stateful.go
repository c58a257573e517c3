package compose

import (
	"cmp"
	"slices"

	"github.com/mesh-control/mesh/schema"
)

// LocalData lists where a module stores data on its node. Each entry is a path or "volume NAME". The module
// is stateful if the list is not empty.
//
// The list holds the mounts and directory resources that the module can write to, except those mounted as
// disposable. Services run outside containers, so a module with a service can write even to a directory that
// is mounted read-only.
func LocalData(document schema.Manifest) []string {
	var mounts []schema.Mount
	hasService := false
	for _, resource := range document.Resources {
		mounts = append(mounts, resource.Mounts...)
		hasService = hasService || resource.Type == schema.TypeService
	}
	var data []string
	for _, mount := range mounts {
		if !mount.ReadOnly && !mount.Disposable {
			data = append(data, cmp.Or(mount.Source, "volume "+mount.Volume))
		}
	}
	for _, resource := range document.Resources {
		exempt := func(m schema.Mount) bool {
			unwritable := m.ReadOnly && !hasService
			return containsPath(m.Source, resource.Path) && (m.Disposable || unwritable)
		}
		if resource.Type == schema.TypeDirectory && !slices.ContainsFunc(mounts, exempt) {
			data = append(data, resource.Path)
		}
	}
	for _, provision := range document.Provides {
		data = slices.DeleteFunc(data, func(path string) bool { return path == schema.ReceiptsDirectory(provision.Grants) })
	}
	slices.Sort(data)
	return slices.Compact(data)
}
