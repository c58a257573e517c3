package host

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/host/internal/runner"
	"github.com/mesh-control/mesh/reconcile/host/services"
	"github.com/mesh-control/mesh/schema"
)

// updater has the parts of the host that an update uses.
type updater struct {
	*environment
	archives       *archiveStore
	containerFiles *containerFileStore
	factory        *containerFactory
	firewall       *firewallState
	gate           *dataGate
	healthLog      *healthLog
	locks          *nodeLocks
	logKeeper      *logKeeper
	monitorsDue    *dueModules
	node           *nodeState
	observer       *observer
	order          *moduleOrder
	overlaps       *overlaps
	owned          *ownedResourceStore
	pathWriter     *pathWriter
	planner        *modulePlanner
	prefetcher     *imagePrefetcher
	prober         *prober
	protection     *protection
	pruner         *artifactPruner
	releases       *lastGoodStore
	resolver       *resourceResolver
	routes         *backendRouter
	runners        *runner.Set
	secrets        *redactor
	soaksDue       chan struct{}
	supervisor     *services.Supervisor
	volumeStore    *volumeStore
	written        *writtenFiles
}

// planUpdate is [modulePlanner.planModule] for an update that is about to run. The update is not nil, even with an error.
func (up *updater) planUpdate(
	ctx context.Context, d schema.Declaration, module string, rollbacks map[string]rollbackReason, listing *containerListing,
) (*moduleUpdate, error) {
	plan, err := up.planner.planModule(ctx, d, module, rollbacks, listing)
	return &moduleUpdate{updater: up, modulePlan: plan, failures: map[string]resourceFailure{}}, err
}
