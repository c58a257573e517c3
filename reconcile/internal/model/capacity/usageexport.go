package capacity

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// usageCompleteSQL returns the time before which all usage has been recorded. The minute leaves time for a transaction that
// creates a reservation to commit.
const usageCompleteSQL = `
SELECT least(mesh.mesh_now() - interval '1 minute', min(counted_at)) FROM mesh.reservations
WHERE booked_at IS NOT NULL AND ended_at IS NULL AND (ends_at IS NULL OR counted_at < ends_at)`

// recordedUsage is the data of the event usage.recorded.
type recordedUsage struct {
	ID   string             `json:"id"` // unlike the event's ID, it is the same if the hour is published again after a restore
	From time.Time          `json:"from"`
	To   time.Time          `json:"to"`
	Used map[string]float64 `json:"used"`
}

// publishCompletedHours publishes usage.recorded for each tenant and completed hour, for at most a day at a time. Usage
// without a tenant is left out, so that a mesh without tenants gets no hourly event.
func publishCompletedHours(ctx context.Context, run *extension.Run) (outcome string, err error) {
	err = run.Tx(ctx, func(tx pgx.Tx) error {
		var complete, from time.Time
		if err := tx.QueryRow(ctx, usageCompleteSQL).Scan(&complete); err != nil {
			return err
		}
		complete = complete.Truncate(time.Hour)
		err := tx.QueryRow(ctx, `
INSERT INTO mesh.usage_published AS p (until) VALUES ($1) ON CONFLICT (only_row) DO UPDATE SET until = p.until RETURNING until`, complete).Scan(&from)
		if outcome = extension.Done; err != nil || !complete.After(from) {
			return err
		}
		to := complete
		if limit := from.Add(24 * time.Hour); to.After(limit) {
			to, outcome = limit, extension.SyncAgain
		}
		rows, err := tx.Query(ctx, `
SELECT tenant, at, jsonb_object_agg(what, (amount / 3600)::float8) FROM mesh.capacity_usage
WHERE tenant <> '' AND at >= $1 AND at < $2 GROUP BY at, tenant ORDER BY at, tenant`, from, to)
		if err != nil {
			return err
		}
		events, err := pgx.CollectRows(rows, scanUsageEvent)
		if err != nil {
			return err
		}
		if _, err := tx.Exec(ctx, `UPDATE mesh.usage_published SET until = $1`, to); err != nil {
			return err
		}
		return run.Events.Publish(ctx, tx, events...)
	})
	if err != nil {
		return "", fmt.Errorf("publish capacity usage: %w", err)
	}
	return outcome, nil
}

func scanUsageEvent(row pgx.CollectableRow) (extension.Event, error) {
	var tenant string
	var usage recordedUsage
	err := row.Scan(&tenant, &usage.From, &usage.Used)
	usage.From = usage.From.UTC()
	usage.ID, usage.To = tenant+"/"+usage.From.Format(time.RFC3339), usage.From.Add(time.Hour)
	return extension.Event{Type: "usage.recorded", Tenant: tenant, Subject: extension.Resource{Type: "tenant", ID: tenant}, Data: usage}, err
}

func validateUsageExport(in api.UsageExportIn) error {
	switch {
	case in.AllTenants && in.Tenant != "":
		return errors.New("select either one tenant or all tenants")
	case in.From.IsZero():
		return errors.New("from: the period needs a start")
	case !in.To.IsZero() && !in.To.After(in.From):
		return errors.New("to: the period must end after it starts")
	}
	return nil
}

// startOfUsageRecord returns the start of the hour or day in whose record the given time is.
func startOfUsageRecord(at, now time.Time) time.Time {
	const day = 24 * time.Hour
	if at.Before(now.Add(-hourlyUsageRetention).Truncate(day)) {
		return at.Truncate(day).UTC()
	}
	return at.Truncate(time.Hour).UTC()
}

func exportUsage(ctx context.Context, c *extension.MethodContext, in api.UsageExportIn) (api.UsageExportOut, error) {
	now := c.Clock.Now()
	out := api.UsageExportOut{From: startOfUsageRecord(in.From, now)}
	if err := c.Tx.QueryRow(ctx, usageCompleteSQL).Scan(&out.Complete); err != nil {
		return out, fmt.Errorf("find the end of the recorded usage: %w", err)
	}
	if out.To = startOfUsageRecord(in.To, now); in.To.IsZero() {
		out.To = startOfUsageRecord(out.Complete, now)
	}
	rows, err := c.Tx.Query(ctx, `
SELECT tenant, jsonb_object_agg(what, hours) FROM (
  SELECT tenant, what, (sum(amount) / 3600)::float8 AS hours FROM mesh.capacity_usage WHERE ($1 OR tenant = $2) AND at >= $3 AND at < $4 GROUP BY tenant, what
) AS sums GROUP BY tenant ORDER BY tenant COLLATE "C"`, in.AllTenants, in.Tenant, out.From, out.To)
	if err != nil {
		return out, fmt.Errorf("read capacity usage records: %w", err)
	}
	out.Tenants, err = pgx.CollectRows(rows, func(row pgx.CollectableRow) (api.UsageOut, error) {
		usage := api.UsageOut{From: out.From, To: out.To}
		err := row.Scan(&usage.Tenant, &usage.Used)
		return usage, err
	})
	return out, err
}
