package dashboard

import (
	"path"
	"strconv"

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

// countField prefixes the fields of processes, whose names could be those of a plan's hidden fields.
const countField = "count-"

func processesForm(r *request) (*form, error) {
	m, err := r.loadModule("")
	f := &form{Title: "Scale the processes of " + m.Module, Help: "Each of the module's nodes runs this many copies.", Back: backToModule(m)}
	for _, p := range m.Processes {
		f.Fields = append(f.Fields, field{Name: countField + p.Name, Label: p.Name, Kind: fieldNumber, Value: strconv.Itoa(p.Count), Required: true})
	}
	f.Fields = append(f.Fields, field{
		Name: "share-volumes", Label: "Let copies share writable volumes", Kind: fieldCheckbox,
		Help: "Like --share-volumes. Choose it only if several processes may write there at once.",
	})
	return f, err
}

func planProcesses(r *request) (*plan, error) {
	m, err := r.loadModule("")
	if err != nil {
		return nil, err
	}
	in := api.ReleaseIn{Module: m.Module, Kind: api.ReleaseScale, Counts: map[string]int{}, ShareVolumes: r.value("share-volumes") == checked, Reason: "scale to"}
	for _, p := range m.Processes {
		// A process that was deployed after the form was sent has no field.
		if count := r.numberValue(countField + p.Name); count != p.Count && r.input.Has(countField+p.Name) {
			in.Counts[p.Name] = count
			in.Reason += " " + p.Name + "=" + strconv.Itoa(count)
		}
	}
	if len(in.Counts) == 0 {
		return &plan{Title: "Scale " + m.Module, Back: backToModule(m), Nothing: "no count has changed"}, nil
	}
	return r.planRelease(m, in, "Scale")
}
