package status

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/catalogue/graph"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// dependencyGraph returns the dependency graph of all modules, or the subgraph around in.Module.
func (s *statusService) dependencyGraph(ctx context.Context, c *extension.MethodContext, in api.GraphIn) (api.GraphOut, error) {
	out := api.GraphOut{Modules: []api.GraphModule{}, Edges: []api.GraphEdge{}}
	parts, err := s.Builds.Parts(ctx, c.Store)
	if err != nil {
		return out, err
	}
	deps := graph.New(parts)
	shown := deps.Modules()
	if in.Module != "" {
		if !deps.Has(in.Module) {
			return out, unknownModuleError(in.Module)
		}
		shown = relatedModules(deps, in)
	}
	shown = extension.KeepModules(c.Scope, append([]string{}, shown...), identity)
	statuses, err := s.Builds.StatusesOf(ctx, c.Store, shown)
	if err != nil {
		return out, err
	}
	byName := map[string]api.ModuleStatus{}
	for _, status := range statuses {
		byName[status.Module] = status
	}
	activeRegistry, err := inventory.RegistryInUse(ctx, c.Store)
	if err != nil {
		return out, err
	}
	for _, part := range parts {
		status, isShown := byName[part.Name]
		if !isShown {
			continue
		}
		out.Modules = append(out.Modules, api.GraphModule{Module: part.Name, State: status.State, Provides: provisionNames(part), Nodes: status.Nodes})
		for _, requirement := range part.Requires {
			out.Edges = append(out.Edges, graphEdgeForRequirement(deps, part.Name, requirement, activeRegistry, c.Scope))
		}
	}
	for _, cycle := range deps.Cycles() {
		if slices.ContainsFunc(cycle, func(m string) bool { return slices.Contains(shown, m) }) {
			out.Cycles = append(out.Cycles, extension.KeepModules(c.Scope, slices.Clone(cycle), identity))
		}
	}
	return out, nil
}

// relatedModules returns in.Module and its transitive dependencies, or its dependents if in.Dependents is
// set. Every module that could satisfy a requirement counts as a dependency.
func relatedModules(deps *graph.Graph, in api.GraphIn) []string {
	if in.Dependents {
		shown := append(deps.Dependents(in.Module), in.Module)
		slices.Sort(shown)
		return slices.Compact(shown)
	}
	closure := deps.Closure([]string{in.Module}, nil)
	shown := closure.Modules
	for _, need := range closure.Ambiguous {
		shown = append(shown, need.Providers...)
	}
	slices.Sort(shown)
	return slices.Compact(shown)
}

func provisionNames(module graph.Module) (names []string) {
	for _, provision := range module.Provides {
		names = append(names, provision.Name)
	}
	return names
}

func identity(module string) string { return module }

// graphEdgeForRequirement resolves a requirement. Providers outside the scope count, but are not named.
func graphEdgeForRequirement(
	deps *graph.Graph, module string, requirement schema.Requirement, activeRegistry *inventory.Registry, scope extension.Scope,
) api.GraphEdge {
	e := api.GraphEdge{Module: module, Provision: requirement.Name, Optional: requirement.Optional, Providers: deps.Providers(requirement.Name)}
	if len(e.Providers) == 0 && activeRegistry != nil && requirement.Name == schema.ConfigArtifactStore {
		e.Providers = []string{compose.FoundationModule}
	}
	switch len(e.Providers) {
	case 0:
		e.State, e.Providers = api.EdgeUnresolved, []string{}
	case 1:
		e.State = api.EdgeResolved
	default:
		e.State = api.EdgeAmbiguous
	}
	e.Providers = extension.KeepModules(scope, slices.Clone(e.Providers), identity)
	return e
}

func unknownModuleError(name string) error {
	return &api.Error{Code: api.CodeNotFound, Message: "there is no module " + name, Remedy: "mesh status"}
}
