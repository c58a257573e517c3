package host

import (
	"github.com/mesh-control/mesh/internal/network/firewall/netfilter"
	"github.com/mesh-control/mesh/reconcile/host/internal/bootguard"
)

func (l Layout) isolation() netfilter.Isolation { return netfilter.Isolation(l.State) }

// enforceIsolation blocks the outbound traffic of a rehearsal, now and before the engine starts at the next boot. It does nothing
// on any other machine.
func (l Layout) enforceIsolation() error {
	if !l.isolation().IsRequired() {
		return nil
	}
	if err := l.isolation().Enforce(); err != nil {
		return err
	}
	return bootguard.InstallRequired(l.Root)
}

// liftIsolation must follow the removal of all containers and services.
func (l Layout) liftIsolation() error {
	if err := l.isolation().Lift(); err != nil {
		return err
	}
	return bootguard.Remove(l.Root)
}

// removeUnusedBootGuard leaves the unit if a rehearsal needs it.
func (l Layout) removeUnusedBootGuard() error {
	if l.isolation().IsRequired() {
		return nil
	}
	return bootguard.Remove(l.Root)
}
