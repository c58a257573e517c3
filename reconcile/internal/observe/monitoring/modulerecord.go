package monitoring

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

var (
	weekRing    = ring{2 * time.Hour, 84}
	moduleRings = map[string]ring{api.RangeHour: hourRing, api.RangeDay: dayRing, api.RangeWeek: weekRing}
)

const (
	// trafficDelay is the time that a minute's requests get to arrive: one report interval, and half a minute of clock skew.
	trafficDelay = time.Minute
	// catchUpMinutes is the number of minutes, before the delay, that a report still holds.
	catchUpMinutes = 2
)

// sums is a point of mesh.module_history, or an amount to add to one.
type sums struct {
	cpu, memory, requests, errors                             int64
	cpuMinutes, memoryMinutes, requestMinutes, partialMinutes int
	latency                                                   []float64
}

func (s *sums) add(other sums) {
	s.cpu, s.cpuMinutes = s.cpu+other.cpu, s.cpuMinutes+other.cpuMinutes
	s.memory, s.memoryMinutes = s.memory+other.memory, s.memoryMinutes+other.memoryMinutes
	s.requests, s.errors = s.requests+other.requests, s.errors+other.errors
	s.requestMinutes, s.partialMinutes = s.requestMinutes+other.requestMinutes, s.partialMinutes+other.partialMinutes
	for i, n := range other.latency {
		if i == len(s.latency) {
			s.latency = append(s.latency, 0)
		}
		s.latency[i] += n
	}
}

type pointKey struct {
	module string
	ring   ring
	at     int64 // Unix time
}

// additions holds the amounts to add to the points of all rings.
type additions map[pointKey]*sums

func (a additions) add(module string, minute time.Time, amount sums) {
	for _, r := range moduleRings {
		sumsOf(a, pointKey{module, r, minute.Truncate(r.step).Unix()}).add(amount)
	}
}

func recordModuleHistory(ctx context.Context, run *extension.Run, _ string) (string, error) {
	return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error { return recordModules(ctx, tx, run.Clock.Now()) })
}

// recordModules adds the resource use of the minute that has just ended, and the requests of the one before it. A
// second call in the same minute writes nothing.
func recordModules(ctx context.Context, tx pgx.Tx, now time.Time) error {
	minute := now.Truncate(time.Minute).Add(-time.Minute)
	count, counted, err := claimMinutes(ctx, tx, minute)
	if err != nil || count == 0 {
		return err
	}
	var starts []time.Time
	for i := min(count, catchUpMinutes) - 1; i >= 0; i-- {
		starts = append(starts, minute.Add(-trafficDelay-time.Duration(i)*time.Minute))
	}
	samples, err := readModuleSamples(ctx, tx, starts, counted)
	if err != nil {
		return err
	}
	if _, err := tx.Exec(ctx, `UPDATE mesh.module_history_progress SET counted = $1`, samples.counted); err != nil {
		return fmt.Errorf("mark the requests of nodes as counted: %w", err)
	}
	rows, err := tx.Query(ctx, `SELECT module, module IN (SELECT module FROM mesh.assignments) FROM mesh.manifests`)
	if err != nil {
		return fmt.Errorf("list the modules whose use to record: %w", err)
	}
	all := additions{}
	var module string
	var assigned bool
	if _, err = pgx.ForEachRow(rows, []any{&module, &assigned}, func() error {
		if used := samples.used[module]; used != nil {
			all.add(module, minute, *used)
		}
		for _, m := range samples.minutes {
			// A module that has lost its nodes still gets requests, which fail.
			if m.modules[module] != nil || (assigned && m.reported) {
				requests := sumsOf(m.modules, module)
				requests.requestMinutes = 1
				if m.partial {
					requests.partialMinutes = 1
				}
				all.add(module, m.start, *requests)
			}
		}
		return nil
	}); err != nil {
		return fmt.Errorf("list the modules whose use to record: %w", err)
	}
	return all.write(ctx, tx)
}

// claimMinutes marks minute as recorded, and returns the number of minutes since the last one. A clock that is set back
// pauses the recording, so that nothing counts twice, but for at most an hour.
func claimMinutes(ctx context.Context, tx pgx.Tx, minute time.Time) (count int, counted countedMinutes, err error) {
	var last time.Time
	err = tx.QueryRow(ctx, `
UPDATE mesh.module_history_progress p SET minute = $1 FROM mesh.module_history_progress AS earlier
WHERE p.minute < $1 OR p.minute > $1 + interval '1 hour' RETURNING earlier.minute, p.counted`, minute).Scan(&last, &counted)
	if errors.Is(err, pgx.ErrNoRows) {
		return 0, nil, nil
	} else if err != nil {
		return 0, nil, fmt.Errorf("mark the use of modules as recorded: %w", err)
	}
	return max(1, int(minute.Sub(last)/time.Minute)), counted, nil
}

// write adds the amounts in one statement. An amount for a new step replaces the point in its slot.
func (a additions) write(ctx context.Context, tx pgx.Tx) error {
	if len(a) == 0 {
		return nil
	}
	var modules, latencies []string
	var numbers [11][]int64
	for key, s := range a {
		buckets := make([]string, len(s.latency))
		for i, n := range s.latency {
			buckets[i] = strconv.FormatFloat(n, 'f', 0, 64)
		}
		modules, latencies = append(modules, key.module), append(latencies, "{"+strings.Join(buckets, ",")+"}")
		for i, n := range [len(numbers)]int64{
			int64(key.ring.seconds()), int64(key.ring.slot(time.Unix(key.at, 0))), key.at, s.cpu, s.memory, s.requests, s.errors,
			int64(s.cpuMinutes), int64(s.memoryMinutes), int64(s.requestMinutes), int64(s.partialMinutes),
		} {
			numbers[i] = append(numbers[i], n)
		}
	}
	args := []any{modules, latencies}
	for _, column := range numbers {
		args = append(args, column)
	}
	return store.Exec(ctx, tx, "record the use of modules", `
INSERT INTO mesh.module_history AS h
  (module, latency, step, slot, at, cpu, memory, requests, errors, cpu_minutes, memory_minutes, request_minutes, partial_minutes)
SELECT module, latency::real[], step, slot, to_timestamp(at), cpu, memory, requests, errors, cpu_minutes, memory_minutes, request_minutes, partial_minutes
FROM unnest($1::text[], $2::text[], $3::bigint[], $4::bigint[], $5::bigint[], $6::bigint[], $7::bigint[], $8::bigint[], $9::bigint[],
  $10::bigint[], $11::bigint[], $12::bigint[], $13::bigint[])
  AS added (module, latency, step, slot, at, cpu, memory, requests, errors, cpu_minutes, memory_minutes, request_minutes, partial_minutes)
ON CONFLICT (module, step, slot) DO UPDATE SET at = excluded.at,
  (cpu, memory, requests, errors, cpu_minutes, memory_minutes, request_minutes, partial_minutes, latency) = (
    SELECT kept * h.cpu + excluded.cpu, kept * h.memory + excluded.memory, kept * h.requests + excluded.requests, kept * h.errors + excluded.errors,
      kept * h.cpu_minutes + excluded.cpu_minutes, kept * h.memory_minutes + excluded.memory_minutes,
      kept * h.request_minutes + excluded.request_minutes, kept * h.partial_minutes + excluded.partial_minutes,
      CASE WHEN kept = 0 OR h.latency = '{}' THEN excluded.latency
        ELSE ARRAY(SELECT coalesce(a, 0) + coalesce(b, 0) FROM unnest(h.latency, excluded.latency) AS bucket (a, b)) END
    FROM (SELECT (h.at = excluded.at)::int) AS same_step (kept))`, args...)
}

// pruneModuleHistory deletes the points that no chart shows. A module that is no longer assigned does not overwrite them.
func pruneModuleHistory(ctx context.Context, c *extension.Context, tx pgx.Tx, limits extension.PruneLimits) (more bool, err error) {
	pruned, err := tx.Exec(ctx, `
DELETE FROM mesh.module_history WHERE (module, step, slot) IN (SELECT module, step, slot FROM mesh.module_history WHERE at < $1 LIMIT $2)`,
		c.Clock.Now().Add(-weekRing.span()-weekRing.step), limits.Batch)
	if err != nil {
		return false, fmt.Errorf("prune the history of modules: %w", err)
	}
	return pruned.RowsAffected() == int64(limits.Batch), nil
}

// deleteTenantHistory deletes the history of the modules that only a deleted tenant had placed. It waits until the
// tenant's reservations have ended, because their modules are recorded until then.
func deleteTenantHistory(ctx context.Context, c *extension.Context, tenant string) (string, error) {
	more, err := store.Value[bool](ctx, c.Store, "delete the history of the modules of tenant "+tenant, `
WITH deleted AS (
  DELETE FROM mesh.module_history WHERE module IN (
    SELECT module FROM mesh.manifests m
    WHERE module IN (SELECT module FROM mesh.reservations WHERE tenant = $1)
      AND module NOT IN (SELECT module FROM mesh.reservations WHERE tenant <> $1)
      AND NOT EXISTS (SELECT FROM mesh.assignments WHERE module = m.module)
      AND NOT EXISTS (SELECT FROM mesh.reservations WHERE module = m.module AND ended_at IS NULL)
      AND EXISTS (SELECT FROM mesh.module_history WHERE module = m.module) LIMIT 10)
  RETURNING 1)
SELECT EXISTS (SELECT FROM deleted) OR EXISTS (SELECT FROM mesh.reservations WHERE tenant = $1 AND ended_at IS NULL)`, tenant)
	if err != nil {
		return "", err
	}
	if more {
		return extension.SyncAgain, nil
	}
	return extension.Done, nil
}
