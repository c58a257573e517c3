package releases

import (
	"time"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/delivery"
	"github.com/mesh-control/mesh/schema"
)

// guests returns the VMs that the release deploys for a step's module on its node.
func (r *release) guests(s step) (machines []schema.Resource) {
	for _, resource := range r.Targets[s.Node].State.Resources {
		if config, isVM := vm.ConfigOf(resource); isVM && !config.Sandbox && schema.ModuleOf(resource.ID) == s.Module {
			machines = append(machines, resource)
		}
	}
	return machines
}

// guestShutdownTime returns how long a step's VMs may take to stop. Even a healthy guest can exceed [unconfirmedTimeout].
func (r *release) guestShutdownTime(s step) (total time.Duration) {
	for _, machine := range r.guests(s) {
		total += time.Duration(machine.StopTimeout) * time.Second
	}
	return total
}

func (r *runner) warnOfUnknownCloudInit(s step, last delivery.CompactPushed) {
	if s.Kind == api.StepReplica && s.Module == r.Module {
		r.Warnings = append(r.Warnings, last.Select(s.Module).CloudInitWarnings(s.Module)...)
	}
}
