package dashboard

import (
	"cmp"

	"github.com/mesh-control/mesh/reconcile/api"
)

// restartWithinSeconds is how long a restart waits for an unreachable host.
const restartWithinSeconds = 60

func planRestart(r *request) (*plan, error) {
	m, err := r.loadModule("")
	if err != nil {
		return nil, err
	}
	running, err := call(r, api.ResourceRunning, api.Target{Module: m.Module})
	if err != nil {
		return nil, err
	}
	p := &plan{
		Title: "Restart " + m.Module, Verb: "Restart", Back: backToModule(m),
		Warnings: []api.PlanWarning{{Message: "nodes restart one at a time, and the first failure stops the rest"}},
		basis:    cmp.Or(m.Deployed, &api.Version{}).Manifest,
		apply: func(r *request) (string, error) {
			return startOperation(r, api.OperationRestart, api.Target{Module: m.Module, Within: restartWithinSeconds})
		},
	}
	for _, node := range running.Nodes {
		step := planStep{Title: "restart " + m.Module + " on " + node.Node}
		for _, resource := range node.Resources {
			step.Changes = append(step.Changes, api.Change{Action: "restart", Resource: resource.ID, Type: resource.Type})
		}
		p.Steps = append(p.Steps, step)
	}
	return p, nil
}
