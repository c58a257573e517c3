package dashboard

import (
	"path"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// processRow is a container or service on one node.
type processRow struct {
	api.DeployedResource
	Name        string // without the module
	Measured    bool
	CPU, Memory int64
}

// processRows returns the processes of the replicas on the page, in the replicas' order.
func processRows(replicas []api.Replica, resources []api.DeployedResource, usage []api.WorkloadUsage) (rows []processRow) {
	type key struct{ node, name string }
	used := map[key]api.Use{}
	for _, w := range usage {
		used[key{w.Node, w.Resource}] = w.Used
	}
	byNode := map[string][]processRow{}
	for _, resource := range resources {
		if resource.Type != schema.TypeContainer && resource.Type != schema.TypeService {
			continue
		}
		if resource.Unreachable {
			resource.Phase = api.ReplicaUnreachable
		}
		name := path.Base(resource.ID)
		use := used[key{resource.Node, name}]
		byNode[resource.Node] = append(byNode[resource.Node], processRow{resource, name, use.Memory != nil, valueOrZero(use.CPU), valueOrZero(use.Memory)})
	}
	for _, replica := range replicas {
		rows = append(rows, byNode[replica.Node]...)
	}
	return rows
}
