package compose

import (
	"cmp"
	"slices"

	"github.com/mesh-control/mesh/schema"
)

// LocalData lists where a module stores data on its node, as paths and "volume NAME". A module with any is stateful.
// Writable mounts count unless they are disposable. A directory resource counts unless it is mounted as
// disposable, or is mounted read-only in a module without a service that could write to it.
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
			return containsPath(m.Source, resource.Path) && (m.Disposable || m.ReadOnly && !hasService)
		}
		if resource.Type == schema.TypeDirectory && !slices.ContainsFunc(mounts, exempt) {
			data = append(data, resource.Path)
		}
	}
	slices.Sort(data)
	return slices.Compact(data)
}
