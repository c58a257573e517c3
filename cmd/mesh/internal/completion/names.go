package completion

import (
	"context"
	"strings"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
)

func completeModules(ctx context.Context, client api.Caller, prefix string) []string {
	out, _ := cli.ListAllModules(ctx, client, api.ModuleOverviewIn{Search: prefix})
	return cli.Collect(out.Modules, func(m api.ModuleSummary) string { return m.Module })
}

func completeNodes(ctx context.Context, client api.Caller, prefix string) []string {
	out, err := api.NodeOverview.Do(ctx, client, api.NodeOverviewIn{Search: prefix, Limit: api.MaxPageSize})
	if api.HasCode(err, api.CodeForbidden) || (err == nil && len(out.Nodes) == 0) {
		// A caller who may read no node can still name the nodes that run their modules.
		running, _ := api.ResourceList.Do(ctx, client, api.ResourceListIn{})
		return cli.Collect(running.Resources, func(r api.DeployedResource) string { return r.Node })
	}
	return cli.Collect(out.Nodes, func(n api.NodeSummary) string { return n.Name })
}

// Whether a module's name alone is a complete argument.
const (
	optionalMember = true
	requiredMember = false
)

// completeMembers completes MODULE/MEMBER, first the module and then the member. list returns the full names of one
// module's members.
func completeMembers(list func(ctx context.Context, client api.Caller, module string) []string, optional bool) Completer {
	return func(ctx context.Context, client api.Caller, prefix string) []string {
		if module, _, found := strings.Cut(prefix, "/"); found {
			return list(ctx, client, module)
		}
		modules := completeModules(ctx, client, prefix)
		if optional {
			return modules
		}
		return surround("", modules, "/")
	}
}

func listResourceNames(ctx context.Context, client api.Caller, module string) (names []string) {
	out, _ := api.ResourceRunning.Do(ctx, client, api.Target{Module: module})
	for _, node := range out.Nodes {
		names = append(names, cli.Collect(node.Resources, func(r api.RunningResource) string { return r.ID })...)
	}
	return names
}

func listJobNames(ctx context.Context, client api.Caller, module string) []string {
	out, _ := api.JobList.Do(ctx, client, api.JobListIn{Module: module})
	return cli.Collect(out.Jobs, func(j api.Job) string { return j.Module + "/" + j.Name })
}

func listVolumeNames(ctx context.Context, client api.Caller, module string) []string {
	out, _ := api.VolumeList.Do(ctx, client, api.VolumeListIn{Module: module})
	return cli.Collect(out.Volumes, func(v api.Volume) string { return v.Module + "/" + v.Name })
}

func completeProviders(ctx context.Context, client api.Caller, prefix string) []string {
	if module, node, found := strings.Cut(prefix, "@"); found {
		return surround(module+"@", completeNodes(ctx, client, node), "")
	}
	return surround("", completeModules(ctx, client, prefix), "@")
}

// CompleteScopes returns the permission scopes that complete prefix.
func CompleteScopes(ctx context.Context, client api.Caller, prefix string) []string {
	if name, found := strings.CutPrefix(prefix, "module/"); found {
		return surround("module/", completeModules(ctx, client, name), "")
	}
	if name, found := strings.CutPrefix(prefix, "node/"); found {
		return surround("node/", completeNodes(ctx, client, name), "")
	}
	return []string{"module/", "node/"}
}

func surround(before string, names []string, after string) []string {
	return cli.Collect(names, func(name string) string { return before + name + after })
}
