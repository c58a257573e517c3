package capacity

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

const reservationColumns = `r.id, r.state, r.reason, r.module, r.replica, r.assignment, r.wanted, r.demand, r.seed,
  r.starts_at, r.created_by, r.created_at, r.booked_at, r.ended_at, r.heal, r.replacement, r.workload`

func scanReservation(row pgx.CollectableRow) (r reservation, err error) {
	var booked, ended *time.Time
	err = row.Scan(&r.ID, &r.State, &r.Reason, &r.Module, &r.replica, &r.assignment, &r.Wanted, &r.demand, &r.seed,
		&r.starts, &r.By, &r.Created, &booked, &ended, &r.heal, &r.replacement, &r.workload)
	r.Booked, r.Ended = zeroIfNil(booked), zeroIfNil(ended)
	return r, err
}

// readReservations returns reservations with their allocations. clause is appended after "FROM
// mesh.reservations r".
func readReservations(ctx context.Context, tx pgx.Tx, clause string, args ...any) ([]reservation, error) {
	rows, err := tx.Query(ctx, `SELECT `+reservationColumns+` FROM mesh.reservations r `+clause, args...)
	if err != nil {
		return nil, fmt.Errorf("read reservations: %w", err)
	}
	all, err := pgx.CollectRows(rows, scanReservation)
	if err != nil {
		return nil, fmt.Errorf("read reservations: %w", err)
	}
	byID, ids := map[string]*reservation{}, make([]string, len(all))
	for i := range all {
		byID[all[i].ID], ids[i] = &all[i], all[i].ID
	}
	rows, err = tx.Query(ctx, `
SELECT l.reservation, l.id, l.node, l.cpu, l.memory, l.disk, coalesce(d.class, ''), coalesce(d.name, '')
FROM mesh.allocations l LEFT JOIN (mesh.bookings b JOIN mesh.atoms d ON d.id = b.atom AND d.class <> '') ON b.allocation = l.id
WHERE l.reservation = ANY($1) ORDER BY l.reservation, l.node, d.id`, ids)
	if err != nil {
		return nil, fmt.Errorf("read the nodes and devices allocated to reservations: %w", err)
	}
	var id string
	var a api.Allocation
	var device api.Booked
	_, err = pgx.ForEachRow(rows, []any{&id, &a.ID, &a.Node, &a.Resources.CPU, &a.Resources.Memory, &a.Resources.Disk, &device.Class, &device.Name}, func() error {
		r := byID[id]
		if n := len(r.Allocations); n == 0 || r.Allocations[n-1].ID != a.ID {
			r.Allocations = append(r.Allocations, a)
		}
		if device.Class != "" {
			last := &r.Allocations[len(r.Allocations)-1]
			last.Devices = append(last.Devices, device)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read the nodes and devices allocated to reservations: %w", err)
	}
	return all, nil
}

func readReservation(ctx context.Context, tx pgx.Tx, ref api.ReservationRef, clause string) (reservation, error) {
	found, err := readReservations(ctx, tx, `WHERE r.id = $1 AND $2 IN ('', r.pool)`+clause, ref.ID, ref.Pool)
	if err == nil && len(found) == 0 {
		err = &api.Error{Code: api.CodeNotFound, Message: "reservation " + ref.ID + " not found", Remedy: "mesh reservation ls"}
	}
	if err != nil {
		return reservation{}, err
	}
	return found[0], nil
}

// lockReservation reads a reservation and locks its row until tx ends. If the reservation runs a module, it
// first calls [inventory.LockAssignments]: that lock must be taken before the row lock to avoid deadlocks.
func lockReservation(ctx context.Context, tx pgx.Tx, ref api.ReservationRef) (reservation, error) {
	r, err := readReservation(ctx, tx, ref, "")
	if err == nil && r.Module != "" {
		err = inventory.LockAssignments(ctx, tx)
	}
	if err != nil {
		return r, err
	}
	return readReservation(ctx, tx, ref, ` FOR UPDATE`)
}

func (r *reservation) save(ctx context.Context, tx pgx.Tx) error {
	batch := &pgx.Batch{}
	r.queueInsertOrUpdate(batch)
	if err := tx.SendBatch(ctx, batch).Close(); err != nil {
		return fmt.Errorf("save reservation %s with state %s: %w", r.ID, r.State, err)
	}
	return nil
}

// queueInsertOrUpdate adds a statement to batch that inserts the reservation or updates its state.
func (r *reservation) queueInsertOrUpdate(batch *pgx.Batch) {
	if !r.unsaved {
		batch.Queue(`
UPDATE mesh.reservations SET state = $2, reason = $3, ended_at = $4, booked_at = $5,
  counted_at = CASE WHEN $5::timestamptz IS NOT NULL THEN coalesce(counted_at, greatest($5, starts_at)) END
WHERE id = $1`, r.ID, r.State, r.Reason, nilIfZero(r.Ended), nilIfZero(r.Booked))
		return
	}
	r.unsaved = false
	batch.Queue(`
INSERT INTO mesh.reservations (id, state, reason, tenant, pool, module, replica, assignment, wanted, demand, seed, priority, spot,
  starts_at, ends_at, created_by, created_at, booked_at, counted_at, workload)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, $16, $17, $18, CASE WHEN $18::timestamptz IS NOT NULL THEN $14::timestamptz END, $19)`,
		r.ID, r.State, r.Reason, r.Wanted.Tenant, r.Wanted.Pool, r.Module, r.replica, snapshotJSON(r.assignment),
		snapshotJSON(r.Wanted), snapshotJSON(r.demand), r.seed,
		r.Wanted.Priority, r.Wanted.Spot, r.starts, nilIfZero(r.Wanted.To), r.By, r.Created, nilIfZero(r.Booked), r.workload)
}

// snapshotJSON encodes value as JSON now, for a SQL statement that is sent later. pgx does not encode
// arguments until it sends the statement, and by then the maps in value may have changed.
func snapshotJSON(value any) any {
	text, err := json.Marshal(value)
	if err != nil {
		return value // leave the error to pgx, which will also fail to encode the value
	}
	return json.RawMessage(text)
}

func nilIfZero(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	return &t
}

func zeroIfNil(t *time.Time) time.Time {
	if t == nil {
		return time.Time{}
	}
	return *t
}
