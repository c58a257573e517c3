package compose

import (
	"slices"

	"github.com/mesh-control/mesh/schema"
)

// LocalData describes the result of [LocalStorage] for display. Each entry is a path or "volume NAME". The module
// is stateful if the list is not empty.
func LocalData(document schema.Manifest) []string {
	storage := LocalStorage(document)
	data := storage.Paths
	for _, volume := range storage.Volumes {
		data = append(data, "volume "+volume)
	}
	return sortedDistinct(data)
}

// Storage is where a module stores data on its node. Both lists are sorted.
type Storage struct {
	Volumes []string // names within the module
	Paths   []string
}

// LocalStorage returns the mounts and directory resources that a module can write to, except those mounted as
// disposable. Services run outside containers, so a module with a service can write even to a directory that
// is mounted read-only.
func LocalStorage(document schema.Manifest) Storage {
	var mounts []schema.Mount
	hasService := false
	for _, resource := range document.Resources {
		mounts = append(mounts, resource.Mounts...)
		hasService = hasService || resource.Type == schema.TypeService
	}
	var volumes, paths []string
	for _, mount := range mounts {
		switch {
		case mount.ReadOnly || mount.Disposable:
		case mount.Source != "":
			paths = append(paths, mount.Source)
		default:
			volumes = append(volumes, mount.Volume)
		}
	}
	for _, resource := range document.Resources {
		exempt := func(m schema.Mount) bool {
			unwritable := m.ReadOnly && !hasService
			return containsPath(m.Source, resource.Path) && (m.Disposable || unwritable)
		}
		if resource.Type == schema.TypeDirectory && !slices.ContainsFunc(mounts, exempt) {
			paths = append(paths, resource.Path)
		}
	}
	for _, provision := range document.Provides {
		paths = slices.DeleteFunc(paths, func(path string) bool { return path == schema.ReceiptsDirectory(provision.Grants) })
	}
	return Storage{Volumes: sortedDistinct(volumes), Paths: sortedDistinct(paths)}
}

func sortedDistinct(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}
