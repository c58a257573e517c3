package dashboard

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/schema"
)

type nodeRow struct {
	api.NodeSummary
	Usage api.NodeUsage
}

func nodesPage(r *request) (page, error) {
	window, err := r.window()
	if err != nil {
		return page{}, err
	}
	out, err := call(r, api.NodeOverview, api.NodeOverviewIn{Page: window, Search: r.Query("q"), State: r.Query("state")})
	if err != nil {
		return page{}, err
	}
	names := make([]string, len(out.Nodes))
	for i, node := range out.Nodes {
		names[i] = node.Name
	}
	others, err := r.loadMachineLists()
	if err != nil {
		return page{}, err
	}
	usage, err := r.usageOfNodes(names)
	if err != nil {
		return page{}, err
	}
	rows := make([]nodeRow, len(out.Nodes))
	for i, node := range out.Nodes {
		rows[i] = nodeRow{node, usage[node.Name]}
	}
	return page{template: "nodes", Title: "Nodes", Data: struct {
		Rows   []nodeRow
		Totals map[string]int
		States []string
		Pager  pager
		Tabs   []link
	}{rows, out.Totals, slices.Sorted(maps.Keys(out.Totals)), r.countedPager(window, len(rows), out.Total), others.Tabs}}, nil
}

func (r *request) usageOfNodes(names []string) (map[string]api.NodeUsage, error) {
	if len(names) == 0 {
		return nil, nil
	}
	out, err := callIfAllowed(r, api.UsageNodes, api.NodeUsageIn{Nodes: names})
	if err != nil {
		return nil, err
	}
	byName := map[string]api.NodeUsage{}
	for _, node := range out.Nodes {
		byName[node.Node] = node
	}
	return byName, nil
}

// workloadRow is a container or service on a node.
type workloadRow struct {
	schema.ResourceStatus
	Module string // empty for the foundation, which has no page
	Used   api.Use
}

// pushesShown is the length of the history on a node's page.
const pushesShown = 10

func nodePage(r *request) (page, error) {
	name := r.http.PathValue("node")
	shown, err := call(r, api.NodeShow, api.NodeRef{Node: name})
	if err != nil {
		return page{}, err
	}
	history, err := call(r, api.NodeHistory, api.NodeHistoryIn{Node: name, Limit: pushesShown})
	if err != nil {
		return page{}, err
	}
	charts, err := r.chartsOfNode(name)
	if err != nil {
		return page{}, err
	}
	all, err := r.workloadsOfNode(shown)
	if err != nil {
		return page{}, err
	}
	workloads, pages, err := paginate(r, all)
	return page{template: "node", Title: name, Data: struct {
		api.NodeShowOut
		Charts    []chart
		Workloads []workloadRow
		Pager     pager
		Pushes    []api.Generation
	}{shown, charts, workloads, pages, history.Generations}}, err
}

func (r *request) chartsOfNode(name string) ([]chart, error) {
	history, err := callIfAllowed(r, api.UsageHistory, api.UsageHistoryIn{Node: name, Range: cmp.Or(r.Query("range"), api.RangeHour)})
	if err != nil || history.Node == "" {
		return nil, err
	}
	usage, err := r.usageOfNodes([]string{name})
	if err != nil {
		return nil, err
	}
	now := usage[name].Used
	return []chart{
		newChart("CPU", history, now, func(u api.Use) *int64 { return u.CPU }, formatCores),
		newChart("Memory", history, now, func(u api.Use) *int64 { return u.Memory }, formatBytes),
		newChart("Disk", history, now, func(u api.Use) *int64 { return u.Disk }, formatBytes),
	}, nil
}

func (r *request) workloadsOfNode(node api.NodeShowOut) ([]workloadRow, error) {
	usage, err := callIfAllowed(r, api.UsageWorkloads, api.WorkloadUsageIn{Node: node.Node.Name})
	if err != nil {
		return nil, err
	}
	used := map[string]api.Use{}
	for _, w := range usage.Workloads {
		used[w.Module+"/"+w.Resource] = w.Used
	}
	var rows []workloadRow
	for _, resource := range node.Resources {
		if resource.Type == schema.TypeContainer || resource.Type == schema.TypeService || resource.Failing() {
			row := workloadRow{ResourceStatus: resource, Used: used[resource.ID]}
			if module := schema.ModuleOf(resource.ID); module != compose.FoundationModule {
				row.Module = module
			}
			rows = append(rows, row)
		}
	}
	slices.SortFunc(rows, func(a, b workloadRow) int { return strings.Compare(a.ID, b.ID) })
	return rows, nil
}
