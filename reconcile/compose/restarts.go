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
func sameDefinition(a, b *schema.Resource) bool {
	if a.Image != b.Image {
		return false
	}
	kept := *a
	kept.After, kept.Health, kept.RestartOn, kept.Source = b.After, b.Health, b.RestartOn, b.Source
	return len(diffFields(&kept, b)) == 0
}

// containsPath reports whether filePath equals directory or lies below it.
func containsPath(directory, filePath string) bool {
	return directory != "" && filePath != "" && (path.Clean(filePath) == path.Clean(directory) || isInsideDirectory(path.Clean(filePath), path.Clean(directory)))
}

// isRestartedByChangeTo reports whether the host restarts containerOrService when changedResource changes.
func isRestartedByChangeTo(containerOrService, changedResource *schema.Resource) bool {
	switch {
	case slices.Contains(containerOrService.RestartOn, changedResource.ID):
		return true
	case changedResource.Type == schema.TypeArchive:
		return containsPath(changedResource.Path, containerOrService.Exec) || slices.ContainsFunc(containerOrService.Mounts, func(m schema.Mount) bool {
			return containsPath(changedResource.Path, m.Source) || containsPath(changedResource.SyncTo, m.Source)
		}) ||
			slices.ContainsFunc(containerOrService.EnvFiles, func(name string) bool { return containsPath(changedResource.Path, name) })
	case changedResource.Type == schema.TypeFile:
		return slices.ContainsFunc(containerOrService.EnvFiles, func(name string) bool { return containsPath(changedResource.Path, name) })
	}
	return false
}

// restartCauses returns the IDs of the changed resources, such as files, that make the host restart a
// container or service.
func restartCauses(previous, updated *schema.Resource, before, after *schema.Declaration) []string {
	triggers := func(program *schema.Resource, d *schema.Declaration) map[string]schema.Resource {
		found := map[string]schema.Resource{}
		for i := range d.Resources { // copying each would be most of a plan's work
			if !isRestartedByChangeTo(program, &d.Resources[i]) {
				continue
			}
			other := d.Resources[i]
			other.After, other.Health, other.RestartOn, other.Source = nil, nil, nil, ""
			if program.Type == schema.TypeContainer {
				other.Mode, other.Owner = "", "" // ignore mode and owner: only a content change restarts a container
			}
			found[other.ID] = other
		}
		return found
	}
	old, now := triggers(previous, before), triggers(updated, after)
	if updated.Type == schema.TypeService && (len(old) == 0 || len(now) == 0) {
		return nil // adding a service's first restart trigger, or removing its last, does not restart it
	}
	return changedKeys(old, now)
}

// UnseenFileChanges warns when a push changes a file but does not restart a container that mounts it. The
// container may then keep using the old content. oldDecl is nil for a node's first push.
func UnseenFileChanges(oldDecl, newDecl *schema.Declaration) []api.PlanWarning {
	if !slices.ContainsFunc(newDecl.Resources, func(r schema.Resource) bool { return r.Type == schema.TypeFile }) {
		return nil
	}
	changes := map[string]api.Change{}
	for _, change := range Diff(oldDecl, newDecl) {
		changes[change.Resource] = change
	}
	var warnings []api.PlanWarning
	for _, file := range newDecl.Resources {
		// Grant files need no warning: providers watch them and reload them without a restart.
		if file.Type != schema.TypeFile || changes[file.ID].Action == "" || strings.Contains(file.ID, grantPrefix) {
			continue
		}
		for _, container := range newDecl.Resources {
			mounts := slices.ContainsFunc(container.Mounts, func(m schema.Mount) bool { return containsPath(m.Source, file.Path) })
			if change := changes[container.ID]; !mounts || (change.Action != "" && change.Action != actionUpdate) {
				continue
			}
			module := schema.ModuleOf(container.ID)
			warnings = append(warnings, api.PlanWarning{
				Module:  module,
				Message: fmt.Sprintf("%s will not be restarted for the change to %s, which it mounts", container.ID, file.Path),
				Remedy:  `unless it reloads the file, run mesh restart ` + container.ID + `; a file in the container's "files" replaces the container when it changes`,
			})
		}
	}
	return warnings
}
