package sandboxes

import (
	"cmp"
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/capacity"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/placement"
	"github.com/mesh-control/mesh/schema"
)

// scheduler returns the extension behind the port, whose methods for workloads are not part of the contract with plugins.
func scheduler(c *extension.Context) *capacity.Capacity { return c.Capacity.(*capacity.Capacity) }

func (r replica) workload() capacity.Workload {
	return capacity.Workload{Module: schema.ModuleOf(r.Job.ID), Images: []string{r.Job.Image}}
}

// ofFirstTenant returns the replicas that a sandbox can use.
func ofFirstTenant(replicas []replica) []replica {
	return slices.DeleteFunc(slices.Clone(replicas), func(r replica) bool { return r.Tenant != replicas[0].Tenant })
}

// wantedFor returns the capacity of one sandbox, on one of the replicas' nodes.
func wantedFor(ctx context.Context, tx pgx.Tx, replicas []replica) (api.Wanted, error) {
	first, usable := replicas[0], ofFirstTenant(replicas)
	others, err := inventory.NodeNames(ctx, tx)
	if err != nil {
		return api.Wanted{}, err
	}
	others = slices.DeleteFunc(others, func(node string) bool {
		return slices.ContainsFunc(usable, func(r replica) bool { return r.Node == node })
	})
	return api.Wanted{
		Tenant: first.Tenant, Pool: first.Pool, Exclude: others,
		Resources: placement.Amounts{CPU: cmp.Or(first.CPU, int64(first.Job.Limits.CPUs*1000)), Memory: first.Job.Limits.Memory},
	}, nil
}

// admit runs before a sandbox is chosen, so that plugins get the same request whether or not one is warm.
func admit(ctx context.Context, c *extension.MethodContext, replicas []replica) error {
	wanted, err := wantedFor(ctx, c.Tx, replicas)
	if err != nil {
		return err
	}
	workload := replicas[0].workload()
	admission := c.Admission(wanted.Tenant, api.SandboxCreate.Action, extension.Resource{Type: "module", ID: workload.Module})
	return scheduler(c.Context).AdmitWorkload(ctx, c.Tx, workload, wanted, admission)
}
