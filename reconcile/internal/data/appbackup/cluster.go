package appbackup

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/clusterstatus"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/schema"
)

// host returns the node that runs the step's command.
func (s step) host() string { return cmp.Or(s.Member, s.Node) }

// chooseMember sets the member of a step for the cluster. It prefers that of the previous step, whose host makes a new command wait for
// an interrupted one.
func (r runner) chooseMember(ctx context.Context, q extension.Queryer, s *step) error {
	if s.Node != dbcluster.AllMembers {
		return nil
	}
	var previous string
	for _, earlier := range r.Plan {
		previous = cmp.Or(earlier.Member, previous)
	}
	cluster, err := inventory.ReadCluster(ctx, q)
	if s.Member = cluster.Contact(previous); err == nil && s.Member == "" {
		return survey.NoMemberError()
	}
	return err
}

// repeatOnOtherMember sends a revert again, because its member is lost. If the run failed instead, that member could still execute the
// revert after a later restore. Any other command is harmless once the revert has run.
func (r runner) repeatOnOtherMember(ctx context.Context, tx pgx.Tx, s *step) error {
	if err := r.c.Commands.Cancel(ctx, tx, s.Command); err != nil {
		return err
	}
	return r.sendCommand(ctx, tx, s)
}

// withoutMinority omits the deferred steps of the cluster's members, if the others are a majority.
func withoutMinority(ctx context.Context, q extension.Queryer, steps []api.ReleaseStep) ([]api.ReleaseStep, error) {
	isDeferred := func(s api.ReleaseStep) bool { return s.Module == dbcluster.Module && s.State == api.StepDeferred }
	absent := map[string]bool{}
	for _, s := range steps {
		if isDeferred(s) {
			absent[s.Node] = true
		}
	}
	if len(absent) == 0 {
		return steps, nil
	}
	cluster, err := inventory.ReadCluster(ctx, q)
	if err != nil {
		return nil, err
	}
	if len(absent) > dbcluster.Spare(len(cluster)) {
		return steps, nil
	}
	return slices.DeleteFunc(steps, isDeferred), nil
}

// followClusterVacancies follows up the databases that have left the cluster. Their logins work until a majority of the members know.
func followClusterVacancies(ctx context.Context, c *extension.Context, tx pgx.Tx, report schema.Report) error {
	if report.Inventory[clusterstatus.InventoryKey] == nil {
		return nil
	}
	vacancies, err := moduledata.Vacancies(ctx, tx, dbcluster.AllMembers)
	if err != nil {
		return err
	}
	for _, v := range vacancies {
		known := v.Confirmed
		if !known {
			known, err = majorityHas(ctx, tx, func(last parts.Node) (aware bool, err error) {
				firstPush, unaware, err := readPushesSince(ctx, tx, v, last.Report)
				return firstPush != nil && !unaware, err
			})
		}
		if err == nil && known {
			_, err = followVacancy(ctx, c, tx, v, report)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// majorityHas reports whether a majority of the members meet a condition. It is false without members.
func majorityHas(ctx context.Context, q extension.Queryer, meets func(parts.Node) (bool, error)) (bool, error) {
	cluster, err := inventory.ReadCluster(ctx, q)
	if err != nil {
		return false, err
	}
	count := 0
	for _, m := range cluster {
		last, err := delivery.ReadPushed(ctx, q, m.Node)
		if err != nil {
			return false, err
		}
		met, err := meets(last)
		if err != nil {
			return false, err
		}
		if met {
			count++
		}
	}
	return count > len(cluster)/2, nil
}

// checkClusterAdoptable is checkAdoptable for a newer copy in the cluster.
func checkClusterAdoptable(ctx context.Context, p *planner, module string, older bool) error {
	reported, err := majorityHas(ctx, p.q, func(last parts.Node) (bool, error) { return !inventory.PredatesRestore(last.Report), nil })
	refusal := &api.Error{Code: api.CodeBlocked, Message: fmt.Sprintf("the newer data of %s is in %s", module, dbcluster.Module)}
	switch {
	case err != nil || reported || (older && len(p.Cluster) == 0):
		return err
	case len(p.Cluster) == 0:
		refusal.Message += ", whose members the mesh does not know"
		refusal.Remedy = "run mesh assign " + dbcluster.Module + " --node NODE for each; if they are lost, pass --older and restore the module"
	default:
		refusal.Message += ", most of whose members have not reported since the mesh was recovered"
		refusal.Remedy = "wait for them, or run mesh node forget --relocate-stateful for those that are lost"
	}
	return refusal
}
