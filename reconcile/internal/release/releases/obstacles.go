package releases

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/jobs"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
)

// consumerJobsTimeout is how long a provider's deploy waits for the jobs that it would interrupt.
const consumerJobsTimeout = 5 * time.Minute

// dataAccess keeps a release that may migrate its module's data apart from the dumps of that data.
type dataAccess string

const (
	accessNeeded  dataAccess = "needed"
	accessGranted dataAccess = "granted" // no backup starts until the release has ended
)

// MayChangeData reports whether a release in progress may migrate a module's data, also that of a module which shares its database.
func MayChangeData(ctx context.Context, q extension.Queryer, owner string) (found bool, _ error) {
	shares, err := inventory.Shares(ctx, q)
	if err != nil {
		return false, err
	}
	users := []string{owner}
	for module, owners := range shares {
		if slices.Contains(slices.Collect(maps.Values(owners)), owner) {
			users = append(users, module)
		}
	}
	return store.Value[bool](ctx, q, "check for releases that change the data of "+owner,
		`SELECT EXISTS (SELECT FROM mesh.releases WHERE finished_at IS NULL AND module = ANY($1) AND progress->>'dataAccess' = $2)`,
		users, string(accessGranted))
}

// findObstacle returns what a pending step waits for, or "" if it may start.
func (r *runner) findObstacle(ctx context.Context, s *step) (string, error) {
	touchesData := slices.Contains([]string{api.StepSave, api.StepJob, api.StepReplica}, s.Kind)
	if touchesData && r.DataAccess == accessNeeded {
		backup, err := r.points.MakeWay(ctx, r.ext, r.tx, r.Module)
		if err != nil {
			return "", err
		}
		if backup != "" {
			return backup, nil
		}
		r.DataAccess = accessGranted
	}
	waits, err := r.awaitsConsumerJobs(ctx, s)
	if err != nil {
		return "", err
	}
	if waits {
		return "a running job of a module that uses " + r.Module + ", for at most five minutes", nil
	}
	return r.siblings.obstacle(r, s), nil
}

// awaitsConsumerJobs reports whether a step would restart a provider under another module's job. A rollback or repair does not wait.
func (r *runner) awaitsConsumerJobs(ctx context.Context, s *step) (bool, error) {
	if s.Kind != api.StepReplica || s.Whole || !r.provesVersion() {
		return false, nil
	}
	if r.usedByJobs == nil {
		used, err := readProvidersOfJobs(ctx, r.tx)
		if err != nil {
			return false, err
		}
		r.usedByJobs = used
	}
	if !r.usedByJobs[plan.Provider{Module: s.Module, Node: s.Node}] || !r.cache.nodes[s.Node].Serves(s.Module) {
		return false, nil
	}
	r.JobsSince = cmp.Or(r.JobsSince, r.now)
	if r.now.Sub(r.JobsSince) < consumerJobsTimeout {
		return true, nil
	}
	r.Warnings = distinct(append(r.Warnings, "a job that uses "+s.Module+" was still running after five minutes, and may have failed; see mesh job ls"))
	return false, nil
}

// readProvidersOfJobs returns the replicas of providers to which a module with a running job is bound.
func readProvidersOfJobs(ctx context.Context, q extension.Queryer) (map[plan.Provider]bool, error) {
	used := map[plan.Provider]bool{}
	running, err := jobs.ActiveModules(ctx, q)
	if err != nil {
		return nil, err
	}
	if len(running) == 0 {
		return used, nil
	}
	mesh, err := inventory.MeshOfDependencies(ctx, q)
	if err != nil {
		return nil, err
	}
	for node, modules := range running {
		providers := plan.ProvidersOf(compose.Resolve(mesh, node))
		for _, module := range modules {
			for _, p := range providers[module] {
				used[plan.Provider{Module: p.Module, Node: p.Node}] = true
			}
		}
	}
	return used, nil
}
