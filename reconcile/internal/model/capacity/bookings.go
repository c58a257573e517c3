package capacity

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// deviceBooking is a device that a module or reservation currently holds.
type deviceBooking struct {
	Owner       string // holder of the device: a reservation's allocation ID, or "assignment:<module name>"
	Module      string // empty if the device belongs to a reservation without a module
	Atom        int64
	Class, Path string
	Files       string // further device files, separated by spaces; only a MIG slice has any
}

// readDeviceBookings returns a node's booked devices, grouped by the reservation or assignment that holds
// them. The order must be stable, because it affects the hash of the node's declaration.
func readDeviceBookings(ctx context.Context, tx pgx.Tx, node string) ([]deviceBooking, error) {
	return store.Rows(ctx, tx, pgx.RowToStructByPos[deviceBooking], "list booked devices on node "+node, `
SELECT coalesce(b.allocation, 'assignment:' || b.module), coalesce(b.module, r.module), d.id, d.class, d.name,
  CASE WHEN d.class = 'mig' THEN coalesce(d.attributes ->> 'files', '') ELSE '' END
FROM mesh.bookings b JOIN mesh.atoms d ON d.id = b.atom
LEFT JOIN mesh.allocations l ON l.id = b.allocation LEFT JOIN mesh.reservations r ON r.id = l.reservation
WHERE b.node = $1 AND d.class <> '' AND (b.module IS NOT NULL OR r.state = 'bound' OR b.starts_at <= mesh.mesh_now())
ORDER BY r.id, b.module, d.id`, node)
}

// Booked returns the devices that modules and reservations currently hold on node, as a section of the node's
// declaration.
func (c *Capacity) Booked(ctx context.Context, tx pgx.Tx, node string) (schema.DeviceSection, error) {
	var section schema.DeviceSection
	bookings, err := readDeviceBookings(ctx, tx, node)
	if err != nil {
		return section, err
	}
	var assignments []schema.DeviceAssignment
	for i, b := range bookings {
		if i == 0 || b.Owner != bookings[i-1].Owner {
			assignments = append(assignments, schema.DeviceAssignment{AllocationID: b.Owner, Module: b.Module})
		}
		last := &assignments[len(assignments)-1]
		last.Devices = append(last.Devices, schema.Device{Class: b.Class, Path: b.Path})
		for path := range strings.FieldsSeq(b.Files) { // slices of one card share its file
			if !slices.ContainsFunc(last.Devices, func(d schema.Device) bool { return d.Path == path }) {
				last.Devices = append(last.Devices, schema.Device{Class: b.Class, Path: path})
			}
		}
	}
	for _, assignment := range assignments {
		text, err := json.Marshal(assignment)
		if err != nil {
			return section, fmt.Errorf("encode device assignment for node %s: %w", node, err)
		}
		section.Assignments = append(section.Assignments, text)
	}
	return section, nil
}

// updateDeviceBookings releases the module's devices in releaseIDs and books those in bookIDs. New bookings
// belong to the module's reservation if it has one, and otherwise to its assignment.
func (m deviceClaimant) updateDeviceBookings(ctx context.Context, tx pgx.Tx, releaseIDs, bookIDs []int64) error {
	allocation, module := "", m.module
	if m.reservation != nil {
		allocation, module = m.allocationOnNode().ID, ""
	}
	batch := &pgx.Batch{}
	batch.Queue(`DELETE FROM mesh.bookings WHERE atom = ANY($1) AND holder = $2`, releaseIDs, m.module)
	batch.Queue(`
INSERT INTO mesh.bookings (allocation, module, atom, node, holder, starts_at, ends_at)
SELECT nullif($1, ''), nullif($2, ''), unnest($3::int[]), $4, $5, $6, $7`,
		allocation, module, bookIDs, m.node, m.module, m.period.From, nilIfZero(m.period.To))
	if err := tx.SendBatch(ctx, batch).Close(); err != nil {
		return fmt.Errorf("reserve devices for module %s on node %s: %w", m.module, m.node, err)
	}
	return nil
}

// transferDevicesToAssignment lets a running module keep its devices when an operator replaces its scheduler
// reservation with a manual assignment. It moves the device bookings from reservation r to the assignment.
//
// A device that is also booked for a later period is skipped. An assignment's booking never expires, so the
// two bookings would overlap.
func transferDevicesToAssignment(ctx context.Context, tx pgx.Tx, r *reservation) error {
	if !r.demandsDevices() {
		return nil
	}
	if _, err := tx.Exec(ctx, lockNodesSQL, r.nodeNames()); err != nil {
		return fmt.Errorf("acquire database locks on the nodes booked by reservation %s: %w", r.ID, err)
	}
	return store.Exec(ctx, tx, "transfer devices from reservation "+r.ID+" to the module's manual assignment", `
UPDATE mesh.bookings b SET allocation = NULL, module = a.module, ends_at = NULL
FROM mesh.allocations l, mesh.atoms d, mesh.assignments a
JOIN mesh.manifests m ON m.module = a.module JOIN mesh.manifest_documents doc ON doc.digest = coalesce(a.pinned, m.digest)
WHERE l.reservation = $1 AND b.allocation = l.id AND d.id = b.atom AND b.starts_at <= mesh.mesh_now()
  AND a.node = b.node AND a.module = $2 AND a.origin <> 'placer'
  AND doc.document -> 'claims' @> jsonb_build_array(jsonb_build_object('device', d.class))
  AND NOT EXISTS (SELECT FROM mesh.bookings later WHERE later.atom = b.atom AND later.starts_at > b.starts_at)`, r.ID, r.Module)
}

// recomposeNodesWithDeviceClaims retries the booking of devices, such as GPUs. It does so by recomputing the
// declaration of every node with a module that claims a device. If node is not empty, only that node is
// considered.
func recomposeNodesWithDeviceClaims(ctx context.Context, ext *extension.Context, tx pgx.Tx, node string) error {
	nodes, err := queryStrings(ctx, tx, `
SELECT DISTINCT a.node FROM mesh.assignments a JOIN mesh.manifests m ON m.module = a.module
JOIN mesh.manifest_documents d ON d.digest = coalesce(a.pinned, m.digest)
WHERE $1 IN ('', a.node) AND d.document @? '$.claims[*].device'`, node)
	if err != nil {
		return err
	}
	return ext.Work.EnqueueMany(ctx, tx, extension.ComposeKind, nodes)
}
