package capacity

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/gpufault"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// recordGPUFaults publishes one event for each withdrawal, however many errors follow the first. A host that has restarted reads
// its log again, so a record can be older than the one that was cleared.
func recordGPUFaults(ctx context.Context, ext *extension.Context, tx pgx.Tx, node string, faults map[string]gpufault.Fault) error {
	for _, gpu := range slices.Sorted(maps.Keys(faults)) {
		fault := faults[gpu]
		withdrawn, err := tx.Exec(ctx, `
INSERT INTO mesh.gpu_faults AS f (node, gpu, boot, sequence, xid, message) VALUES ($1, $2, $3, $4, $5, $6)
ON CONFLICT (node, gpu) DO UPDATE SET xid = $5, message = $6, cleared = false WHERE f.cleared AND (f.boot <> $3 OR f.sequence < $4)`,
			node, gpu, fault.Boot, fault.Sequence, fault.Xid, fault.Message)
		if err == nil {
			_, err = tx.Exec(ctx, `UPDATE mesh.gpu_faults SET boot = $3, sequence = $4 WHERE node = $1 AND gpu = $2 AND (boot <> $3 OR sequence < $4)`,
				node, gpu, fault.Boot, fault.Sequence)
		}
		if err != nil {
			return fmt.Errorf("record the fault of card %s on %s: %w", gpu, node, err)
		}
		if withdrawn.RowsAffected() == 0 {
			continue
		}
		err = ext.Events.Publish(ctx, tx, extension.Event{
			Type: "gpu.withdrawn", Subject: extension.Resource{Type: "node", ID: node},
			Data: map[string]string{"gpu": gpu, "xid": strconv.Itoa(fault.Xid), "message": fault.Message},
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// withoutFaultyCards removes the device files and MIG slices of withdrawn cards. The driver may no longer report the address of a
// card that has fallen off the bus, so a device without one is matched by its path.
func withoutFaultyCards(ctx context.Context, tx pgx.Tx, node string, devices []schema.Device) ([]schema.Device, error) {
	var addresses, paths []string
	err := tx.QueryRow(ctx, `
WITH faulty AS (SELECT gpu FROM mesh.gpu_faults WHERE node = $1 AND NOT cleared FOR SHARE)
SELECT ARRAY(SELECT gpu FROM faulty), ARRAY(SELECT name FROM mesh.atoms JOIN faulty ON gpu = lower(attributes->>'pci') WHERE node = $1)`, node).
		Scan(&addresses, &paths)
	if err != nil {
		return nil, fmt.Errorf("list the withdrawn cards of %s: %w", node, err)
	}
	return slices.DeleteFunc(devices, func(d schema.Device) bool {
		address := strings.ToLower(d.Attributes["pci"])
		return slices.Contains(addresses, address) || (address == "" && slices.Contains(paths, d.Path))
	}), nil
}

func clearGPUFault(ctx context.Context, c *extension.MethodContext, in api.MIGCardRef) (none api.None, _ error) {
	if err := checkNodesExist(ctx, c.Tx, in.Node); err != nil {
		return none, err
	}
	gpu := strings.ToLower(in.GPU)
	cleared, err := c.Tx.Exec(ctx, `
WITH cleared AS (UPDATE mesh.gpu_faults SET cleared = true WHERE node = $1 AND gpu = $2 AND NOT cleared RETURNING node)
UPDATE mesh.node_capacity SET reported = '' WHERE node IN (SELECT node FROM cleared)`, in.Node, gpu) // the next report counts as changed
	if err != nil {
		return none, fmt.Errorf("clear the fault of a card on %s: %w", in.Node, err)
	}
	if cleared.RowsAffected() == 0 {
		return none, &api.Error{
			Code: api.CodeNotFound, Message: fmt.Sprintf("%s has no withdrawn card %.40q", in.Node, in.GPU), Remedy: "mesh doctor lists the withdrawn cards",
		}
	}
	return none, c.Events.Publish(ctx, c.Tx, extension.Event{
		Type: "gpu.cleared", Subject: extension.Resource{Type: "node", ID: in.Node}, Data: map[string]string{"gpu": gpu, "by": c.Caller.Name},
	})
}

func checkGPUFaults(ctx context.Context, q extension.Queryer) ([]api.Finding, error) {
	rows, err := q.Query(ctx, `SELECT node, gpu, xid, message FROM mesh.gpu_faults WHERE NOT cleared ORDER BY node, gpu`)
	if err != nil {
		return nil, fmt.Errorf("list the withdrawn cards: %w", err)
	}
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (api.Finding, error) {
		var node, gpu string
		var fault gpufault.Fault
		err := row.Scan(&node, &gpu, &fault.Xid, &fault.Message)
		return api.Finding{
			Check: "gpu.fault", Event: "gpu.withdrawn", Severity: extension.SeverityWarning,
			Message: fmt.Sprintf("card %s of %s is withdrawn after Xid %d: %s", gpu, node, fault.Xid, fault.Message),
			Fix:     fmt.Sprintf("reset or replace the card, then run mesh node clear-gpu %s %s", node, gpu),
		}, err
	})
}
