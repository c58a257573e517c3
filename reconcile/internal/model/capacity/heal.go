package capacity

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/nodehealth"
)

const (
	// healKind names the reconciler that replaces lost replicas. Its work queue keys are times.
	healKind = "capacity.heal"
	// healInterval is how often it runs while any replica has the heal policy.
	healInterval = 3 * time.Second
)

// setHealPolicy gives all replicas of a module in a pool the policy of template.
func setHealPolicy(ctx context.Context, m *extension.MethodContext, template reservation) error {
	changed, err := m.Tx.Exec(ctx, `
UPDATE mesh.reservations SET heal = $3, replacement = NULL WHERE module = $1 AND pool = $2 AND replica AND ended_at IS NULL AND heal <> $3`,
		template.Module, template.Wanted.Pool, template.heal)
	if err != nil {
		return fmt.Errorf("store the heal policy of module %s: %w", template.Module, err)
	}
	if changed.RowsAffected() == 0 {
		return nil
	}
	return scheduleHeal(ctx, m.Context, m.Tx)
}

// scheduleHeal schedules the next run of healLostReplicas, if any replica has the policy. The time is rounded so that
// requests coalesce.
func scheduleHeal(ctx context.Context, ext *extension.Context, tx pgx.Tx) error {
	var needed bool
	var now time.Time
	err := tx.QueryRow(ctx, `SELECT EXISTS (SELECT FROM mesh.reservations WHERE heal AND ended_at IS NULL), mesh.mesh_now()`).Scan(&needed, &now)
	if err != nil {
		return fmt.Errorf("check for replicas with the heal policy: %w", err)
	}
	if !needed {
		return nil
	}
	next := now.Truncate(healInterval).Add(healInterval)
	return ext.Work.Enqueue(ctx, tx, healKind, next.UTC().Format(time.RFC3339), next)
}

// healLostReplicas moves the replicas with the heal policy off lost nodes, and off nodes that could not start them.
func (c *Capacity) healLostReplicas(ctx context.Context, run *extension.Run, _ string) (string, error) {
	var lost []string
	err := run.Tx(ctx, func(tx pgx.Tx) (err error) {
		lost, err = nodehealth.Lost(ctx, tx)
		return errors.Join(err, clearRecoveredReplicas(ctx, tx, lost), scheduleHeal(ctx, run.Context, tx))
	})
	if err != nil {
		return extension.Done, err
	}
	err = c.forEachReservation(ctx, run, time.Now(), c.retryReplacement, failedReplacementsSQL)
	if len(lost) > 0 {
		err = errors.Join(err, c.forEachReservation(ctx, run, time.Now(), c.healReplica, `
SELECT r.id FROM mesh.reservations r JOIN mesh.allocations l ON l.reservation = r.id
WHERE r.heal AND r.ended_at IS NULL AND l.node = ANY($1) ORDER BY r.priority DESC, r.created_at, r.id`, lost))
	}
	if err != nil { // the next run is already scheduled, so a retry of this key would only duplicate it
		run.Log.Error("failed to replace lost replicas", "error", err)
	}
	return extension.Done, nil
}

// clearRecoveredReplicas removes the explanation from replicas that could not move and whose node has returned.
func clearRecoveredReplicas(ctx context.Context, tx pgx.Tx, lost []string) error {
	return store.Exec(ctx, tx, "clear the failure reason of recovered replicas", `
UPDATE mesh.reservations SET reason = '' WHERE heal AND ended_at IS NULL AND state = 'bound' AND reason <> '' AND replacement IS NULL
  AND id NOT IN (SELECT reservation FROM mesh.allocations WHERE node = ANY($2)) AND id NOT IN (`+needsRepairSQL+`)`, rescheduleAfter, lost)
}

func (c *Capacity) healReplica(ctx context.Context, ext *extension.Context, tx pgx.Tx, r *reservation) error {
	if !r.heal || r.State != api.ReservationBound || len(r.Allocations) == 0 {
		return nil
	}
	holds, err := moduledata.Holds(ctx, tx)
	if _, held := holds[r.Module]; err != nil || held { // a later run replaces it
		return err
	}
	node := r.Allocations[0].Node
	lost, err := nodehealth.Lost(ctx, tx) // the node may have reported while this transaction waited for the lock
	if err != nil || !slices.Contains(lost, node) {
		return err
	}
	return c.relocateReservation(ctx, ext, tx, r, node, "is silent")
}

// healConstraints returns the nodes that the replacement of a replica on node must avoid. If the replacement could not
// work anywhere, because its database or another mesh-wide provider is unreachable, obstacle explains that.
func (r *reservation) healConstraints(ctx context.Context, tx pgx.Tx, node string) (avoid map[string]string, obstacle string, err error) {
	unreachable, err := nodehealth.Late(ctx, tx)
	if err != nil {
		return nil, "", err
	}
	mesh, err := inventory.MeshOf(ctx, tx, node)
	if err != nil {
		return nil, "", err
	}
	for _, placed := range compose.Resolve(mesh, node).Modules {
		if placed.Assignment.Module != r.Module {
			continue
		}
		for _, b := range placed.Bindings {
			if slices.Contains(unreachable, b.Node) && slices.Contains(mesh.Shared(), b.Module) {
				return nil, fmt.Sprintf("a replacement would need %s on %s, which is unreachable", b.Module, b.Node), nil
			}
		}
	}
	avoid = map[string]string{}
	if r.replacement != nil {
		for _, name := range r.replacement.Tried {
			avoid[name] = "could not start it"
		}
	}
	for _, name := range unreachable {
		avoid[name] = "unreachable"
	}
	return avoid, "", nil
}

// announceMove publishes that the scheduler moved a replica off the node from. With the heal policy it also starts a
// release of the deployed version, limited to the two nodes.
func announceMove(ctx context.Context, ext *extension.Context, tx pgx.Tx, r *reservation, from string) error {
	if !r.replica || r.State != api.ReservationBound || r.Allocations[0].Node == from {
		return nil
	}
	to := r.Allocations[0].Node
	data := map[string]string{"from": from, "to": to}
	undeployed, err := reportLacksModule(ctx, tx, from, r.Module)
	if err != nil {
		return err
	}
	if wasDeployed := !undeployed || r.replacement != nil; r.heal && wasDeployed && ext.Workflows != nil {
		if err := r.startReplacement(ctx, ext, tx, from); err != nil {
			return err
		}
		data["release"] = r.replacement.Release
	}
	return ext.Events.Publish(ctx, tx, extension.Event{
		Type: "replica.moved", Tenant: r.Wanted.Tenant, Subject: extension.Resource{Type: "module", ID: r.Module}, Data: data,
	})
}

// reportLacksModule reports whether a node's last report shows that the module was not deployed there. Replacing such
// a replica would deploy a placement that nobody has pushed.
func reportLacksModule(ctx context.Context, tx pgx.Tx, node, module string) (lacks bool, err error) {
	return store.Value[bool](ctx, tx, "check whether node "+node+" ran module "+module, `
SELECT EXISTS (SELECT FROM mesh.reports WHERE node = $1
  AND NOT jsonb_path_exists(body, '$.resources[*].id ? (@ starts with $prefix)', jsonb_build_object('prefix', $2::text)))`,
		node, module+"/")
}
