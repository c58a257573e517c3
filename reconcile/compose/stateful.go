package compose

import (
	"cmp"
	"slices"

	"github.com/mesh-control/mesh/schema"
)

// LocalData lists where a module stores data on its node, as paths and "volume NAME". The module is stateful
// if the list is not empty.
//
// The list includes writable mounts and directory resources, except those mounted as disposable. It also
// omits a directory that is mounted read-only, if the module has no service that could write to it.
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
