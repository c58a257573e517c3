package status

import (
	"context"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/catalogue/graph"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
	"github.com/mesh-control/mesh/schema"
)

func (s *statusService) showModule(ctx context.Context, c *extension.MethodContext, in api.ModuleRef) (api.ModuleDetail, error) {
	recent, err := builds.RecentManifests(ctx, c.Store, in.Module)
	if err != nil {
		return api.ModuleDetail{}, err
	}
	snap, err := s.loadSnapshot(ctx, c, []string{in.Module}, recent...)
	if err != nil {
		return api.ModuleDetail{}, err
	}
	if len(snap.modules) == 0 {
		return api.ModuleDetail{}, unknownModuleError(in.Module)
	}
	module := snap.modules[0]
	manifest := snap.manifests[module.Digest]
	detail := api.ModuleDetail{
		ModuleSummary: snap.summarize(module), Description: manifest.Description, Suspended: module.Suspended,
		Resources: reportedResources(snap.replicas.nodes, api.ResourceListIn{Module: in.Module, All: true}, snap.replicas.now),
		Placed:    len(snap.replicas.scheduled[in.Module]) > 0, Versions: map[string]api.Commit{}, Secrets: manifest.OwnSecrets,
	}
	addCommits(detail.Resources, snap.manifests)
	for digest := range snap.manifests {
		detail.Versions[digest] = snap.commit(snap.manifests[digest].Source.Commit)
	}
	assignments, err := inventory.AssignmentsTo(ctx, c.Store, in.Module)
	if err != nil {
		return detail, err
	}
	paths, err := inventory.ReadPaths(ctx, c.Store, in.Module)
	if err != nil {
		return detail, err
	}
	counts, err := inventory.Counts(ctx, c.Store, in.Module)
	if err != nil {
		return detail, err
	}
	holds, err := moduledata.Holds(ctx, c.Store)
	if err != nil {
		return detail, err
	}
	if hold, held := holds[in.Module]; held && !hold.IsRemoval() && c.Scope.Module(hold.Owner) {
		detail.HeldBy = &api.BackupRunRef{Module: hold.Owner, ID: hold.Run}
	}
	if detail.Deployed != nil {
		detail.Processes = describeProcesses(snap.manifests[detail.Deployed.Manifest].Resources, counts)
	}
	detail.PathRules, detail.Written = paths.Rules, paths.Written
	detail.Settings = describeSettings(manifest.Settings, assignments)
	return detail, s.addDependencies(ctx, c, &detail)
}

func describeProcesses(resources []schema.Resource, counts api.ContainerCounts) (processes []api.Process) {
	wanted := copies.Count(copies.Resize(resources, counts.Copies))
	for _, name := range slices.Sorted(maps.Keys(copies.Count(resources))) {
		routed := slices.ContainsFunc(resources, func(r schema.Resource) bool { return r.ID == name && len(r.Routes) > 0 })
		processes = append(processes, api.Process{Name: name, Count: wanted[name], Routed: routed})
	}
	return processes
}

func describeSettings(declared map[string]schema.Setting, assignments []api.Assignment) []api.ModuleSetting {
	settings := []api.ModuleSetting{}
	for _, name := range slices.Sorted(maps.Keys(declared)) {
		setting := api.ModuleSetting{Name: name, Setting: declared[name], Values: map[string]string{}}
		for _, a := range assignments {
			if value, set := a.Settings[name]; set {
				setting.Values[a.Node] = value
			}
		}
		settings = append(settings, setting)
	}
	return settings
}

func (s *statusService) addDependencies(ctx context.Context, c *extension.MethodContext, detail *api.ModuleDetail) error {
	parts, err := s.Builds.Parts(ctx, c.Store)
	if err != nil {
		return err
	}
	at := slices.IndexFunc(parts, func(part graph.Module) bool { return part.Name == detail.Module })
	if at < 0 {
		return nil
	}
	activeRegistry, err := inventory.RegistryInUse(ctx, c.Store)
	if err != nil {
		return err
	}
	deps := graph.New(parts)
	detail.Provides = provisionNames(parts[at])
	for _, requirement := range parts[at].Requires {
		detail.Requires = append(detail.Requires, graphEdgeForRequirement(deps, detail.Module, requirement, activeRegistry, c.Scope))
	}
	provided := func(r schema.Requirement) bool { return slices.Contains(detail.Provides, r.Name) }
	for _, part := range parts {
		if c.Scope.Module(part.Name) && slices.ContainsFunc(part.Requires, provided) {
			detail.Dependents = append(detail.Dependents, part.Name)
		}
	}
	return nil
}
