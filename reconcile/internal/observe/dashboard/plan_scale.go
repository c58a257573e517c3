package dashboard

import (
	"strconv"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/reconcile/api"
)

// maxReplicas limits the number in the scale form.
const maxReplicas = 10_000

// countField prefixes the fields of processes, whose names could be those of a plan's hidden fields.
const countField = "count-"

// scalableProcesses returns none for Mesh's own modules, which run once on a node.
func scalableProcesses(m api.ModuleDetail) []api.Process {
	if ownmodules.Has(m.Module) {
		return nil
	}
	return m.Processes
}

func isScalable(m api.ModuleDetail) bool { return m.Placed || len(scalableProcesses(m)) > 0 }

func scaleForm(r *request) (*form, error) {
	m, err := r.loadModule("")
	if err != nil {
		return nil, err
	}
	replicas, err := r.number("replicas", m.Replicas.Wanted, maxReplicas)
	if err != nil {
		return nil, err
	}
	f := &form{Title: "Scale " + m.Module, Back: backToModule(m)}
	for _, p := range scalableProcesses(m.ModuleDetail) {
		help := "Processes on each node."
		if p.Routed {
			help = "Web processes on each node. The ingress balances requests between them."
		}
		f.Fields = append(f.Fields, field{Name: countField + p.Name, Label: p.Name, Help: help, Kind: fieldNumber, Value: strconv.Itoa(p.Count), Required: true})
	}
	if len(f.Fields) > 0 {
		f.Help = "Change either the processes or the replicas."
		f.Fields = append(f.Fields, field{
			Name: "share-volumes", Label: "Let processes share writable volumes", Kind: fieldCheckbox, Folded: true,
			Help: "Like --share-volumes. Choose it only if several processes may write there at once.",
		})
	}
	if !m.Placed && len(m.Replicas.Nodes) > 0 {
		f.Help = "The module is assigned to its nodes directly. To change them, use mesh assign."
		return f, nil
	}
	f.Fields = append(f.Fields, field{
		Name: "replicas", Label: "Replicas", Kind: fieldNumber, Value: strconv.Itoa(replicas),
		Help: "Nodes that run the module, each with all its processes. 0 stops it.",
	})
	return f, nil
}

func planScale(r *request) (*plan, error) {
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
	changesReplicas := r.value("replicas") != "" && r.numberValue("replicas") != m.Replicas.Wanted
	switch {
	case changesReplicas && len(in.Counts) > 0:
		return nil, invalidField("replicas", "one release changes either the processes or the replicas; leave this at %d, and change it next", m.Replicas.Wanted)
	case changesReplicas:
		return r.planReplicas(m, r.numberValue("replicas"))
	case len(in.Counts) > 0:
		return r.planRelease(m, in, "Scale")
	}
	return &plan{Title: "Scale " + m.Module, Back: backToModule(m), Nothing: "no count has changed"}, nil
}

func (r *request) planReplicas(m moduleHeader, replicas int) (*plan, error) {
	if replicas > maxReplicas {
		return nil, invalidField("replicas", "enter at most %d", maxReplicas)
	}
	in := api.ReleaseIn{Module: m.Module, Kind: api.ReleaseScale, Stopped: new(replicas == 0), Reason: "scale to " + strconv.Itoa(replicas)}
	if replicas > 0 {
		place, err := r.currentPlacement(m)
		if err != nil {
			return nil, inField("replicas", err)
		}
		place.Replicas = &replicas
		in.Place = place
	}
	p, err := r.planRelease(m, in, "Scale")
	if err != nil {
		return nil, err
	}
	p.Verb = "Scale to " + strconv.Itoa(replicas)
	return p, nil
}
