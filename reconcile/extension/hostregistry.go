package extension

import (
	"maps"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

// hostRegistry implements [Registry] for the extensions registered with a [Host].
type hostRegistry struct {
	extensions []Extension
	parts      []Part
	actions    map[string]bool
}

func (r *hostRegistry) Extensions() []string {
	names := make([]string, len(r.extensions))
	for i, e := range r.extensions {
		names[i] = e.Name
	}
	return names
}

// PluginIDs is for the built-in extensions. [Registry] cannot gain a method, because plugins may implement it.
func (r *hostRegistry) PluginIDs() (ids []string) {
	for _, e := range r.extensions {
		if e.pluginID != "" {
			ids = append(ids, e.pluginID)
		}
	}
	return ids
}

func (r *hostRegistry) Hosted(name string) bool { return slices.Contains(r.Extensions(), name) }

func (r *hostRegistry) Reconciles(name string) bool {
	return slices.ContainsFunc(r.extensions, func(e Extension) bool {
		return slices.ContainsFunc(e.Reconcilers, func(r Reconciler) bool { return r.Name == name })
	})
}

func (r *hostRegistry) CommandKind(name string) (command.Kind, bool) {
	for _, e := range r.extensions {
		for _, kind := range e.CommandKinds {
			if kind.Name == name {
				return kind, true
			}
		}
	}
	return command.Kind{}, false
}

func (r *hostRegistry) Parts(kind string) []Part {
	return slices.DeleteFunc(slices.Clone(r.parts), func(p Part) bool { return p.Kind != kind })
}

func (r *hostRegistry) Actions() []string { return slices.Sorted(maps.Keys(r.actions)) }

func (r *hostRegistry) ResourceTypes() []string {
	var types []string
	for _, e := range r.extensions {
		types = append(types, e.Catalog.ResourceTypes...)
	}
	slices.Sort(types)
	return slices.Compact(types)
}

func (r *hostRegistry) CLI() []api.CLICommand {
	commands := []api.CLICommand{}
	for _, e := range r.extensions {
		commands = append(commands, e.CLI...)
	}
	return commands
}
