package releases

import (
	"time"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/schema"
)

// guests returns the VMs that the release deploys for a step's module on its node.
func (r *release) guests(s step) (machines []schema.Resource) {
	for resource := range r.Targets[s.Node].State.Each(s.Module) {
		if config, isVM := vm.ConfigOf(*resource); isVM && !config.Sandbox {
			machines = append(machines, *resource)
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
