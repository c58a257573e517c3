package status

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/catalogue/graph"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/schema"
)

// dependencyGraph returns the dependency graph of all modules, or the subgraph around in.Module.
func (s *statusService) dependencyGraph(ctx context.Context, q inventory.Queryer, in api.GraphIn) (api.GraphOut, error) {
	out := api.GraphOut{Modules: []api.GraphModule{}, Edges: []api.GraphEdge{}}
	parts, err := s.Builds.Parts(ctx, q)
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
	statuses, err := s.Builds.Statuses(ctx, q)
	if err != nil {
		return out, err
	}
	byName := map[string]api.ModuleStatus{}
	for _, status := range statuses {
		byName[status.Module] = status
	}
	activeRegistry, err := inventory.RegistryInUse(ctx, q)
	if err != nil {
		return out, err
	}
	for _, part := range parts {
		if !slices.Contains(shown, part.Name) {
			continue
		}
		module := api.GraphModule{Module: part.Name, State: byName[part.Name].State, Nodes: byName[part.Name].Nodes}
		for _, provision := range part.Provides {
			module.Provides = append(module.Provides, provision.Name)
		}
		out.Modules = append(out.Modules, module)
		for _, requirement := range part.Requires {
			out.Edges = append(out.Edges, graphEdgeForRequirement(deps, part.Name, requirement, activeRegistry))
		}
	}
	for _, cycle := range deps.Cycles() {
		if slices.ContainsFunc(cycle, func(m string) bool { return slices.Contains(shown, m) }) {
			out.Cycles = append(out.Cycles, cycle)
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

func graphEdgeForRequirement(deps *graph.Graph, module string, requirement schema.Requirement, activeRegistry *inventory.Registry) api.GraphEdge {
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
	return e
}

func unknownModuleError(name string) error {
	return &api.Error{Code: api.CodeNotFound, Message: "there is no module " + name, Remedy: "mesh status"}
}
