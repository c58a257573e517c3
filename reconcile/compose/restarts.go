package compose

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// This file predicts which containers and services a push replaces or restarts. It must match the rules that
// mesh-host applies.

func isContainerOrService(resource schema.Resource) bool {
	return resource.Type == schema.TypeContainer || resource.Type == schema.TypeService
}

// sameDefinition reports whether two resources are equal, ignoring fields that a host can change without
// replacing the resource.
func sameDefinition(a, b schema.Resource) bool {
	a.After, a.Health, a.RestartOn, a.Source = b.After, b.Health, b.RestartOn, b.Source
	return len(diffFields(a, b)) == 0
}

// containsPath reports whether name is the directory or is below it.
func containsPath(directory, name string) bool {
	return directory != "" && name != "" && (path.Clean(name) == path.Clean(directory) || isInsideDirectory(path.Clean(name), path.Clean(directory)))
}

// isRestartedByChangeTo reports whether changing the resource other restarts program, which is a container or
// service.
func isRestartedByChangeTo(program, other schema.Resource) bool {
	switch {
	case slices.Contains(program.RestartOn, other.ID):
		return true
	case other.Type == schema.TypeArchive:
		return containsPath(other.Path, program.Exec) || slices.ContainsFunc(program.Mounts, func(m schema.Mount) bool {
			return containsPath(other.Path, m.Source) || containsPath(other.SyncTo, m.Source)
		}) ||
			slices.ContainsFunc(program.EnvFiles, func(name string) bool { return containsPath(other.Path, name) })
	case other.Type == schema.TypeFile:
		return slices.ContainsFunc(program.EnvFiles, func(name string) bool { return containsPath(other.Path, name) })
	}
	return false
}

// restartCauses returns the IDs of the changed resources, such as files, that make the host restart a
// container or service.
func restartCauses(previous, updated schema.Resource, before, after *schema.Declaration) []string {
	triggers := func(program schema.Resource, d *schema.Declaration) map[string]schema.Resource {
		found := map[string]schema.Resource{}
		for _, other := range d.Resources {
			if !isRestartedByChangeTo(program, other) {
				continue
			}
			other.After, other.Health, other.RestartOn, other.Source = nil, nil, nil, ""
			if program.Type == schema.TypeContainer {
				other.Mode, other.Owner = "", "" // only the content of an env file matters
			}
			found[other.ID] = other
		}
		return found
	}
	old, now := triggers(previous, before), triggers(updated, after)
	if updated.Type == schema.TypeService && (len(old) == 0 || len(now) == 0) {
		return nil // the host does not restart a resource whose list of restart triggers was or becomes empty
	}
	return changedKeys(old, now)
}

// UnseenFileChanges warns about changed files that a container mounts, if the container is not restarted.
// before may be nil.
func UnseenFileChanges(before, after *schema.Declaration) []api.PlanWarning {
	changes := map[string]api.Change{}
	for _, change := range Diff(before, after) {
		changes[change.Resource] = change
	}
	var warnings []api.PlanWarning
	for _, file := range after.Resources {
		// Skip grant files too: providers watch them for changes and need no restart.
		if file.Type != schema.TypeFile || changes[file.ID].Action == "" || strings.Contains(file.ID, grantPrefix) {
			continue
		}
		for _, container := range after.Resources {
			mounts := slices.ContainsFunc(container.Mounts, func(m schema.Mount) bool { return containsPath(m.Source, file.Path) })
			if change := changes[container.ID]; !mounts || change.Interrupts || change.Action == actionCreate {
				continue
			}
			module, _, _ := strings.Cut(container.ID, "/")
			warnings = append(warnings, api.PlanWarning{
				Module:  module,
				Message: fmt.Sprintf("%s will not be restarted for the change to %s, which it mounts", container.ID, file.Path),
				Remedy:  `unless it reloads the file, run mesh restart ` + container.ID + `; a file in the container's "files" replaces the container when it changes`,
			})
		}
	}
	return warnings
}
