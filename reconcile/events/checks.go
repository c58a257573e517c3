package events

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

const checkInterval = 5 * time.Minute

// watchedChecks matches the checks of mesh doctor whose failures have no event, mostly because something did not happen.
var watchedChecks = []string{
	"auto.*", "backup.inconsistent", "backup.missed", "backup.paused", "backup.uncovered", "broker.connection", "builds.no-builder",
	"catalogue.silent", "certificate.ends", "databases.cluster", "databases.connections", "events.*", "jobs.overdue", "repository.*",
}

// checkState tracks a check by its weight, which grows with the number and severity of its findings. Their messages
// cannot identify them, since many contain an age.
type checkState struct {
	Weight    int `json:"weight"`
	Published int `json:"published"`
}

// publishCheckChanges runs mesh doctor, unless no webhook would receive the result.
func publishCheckChanges(ctx context.Context, run *extension.Run, _ string) (string, error) {
	webhooks, err := readReceivers(ctx, run.Store, `true`)
	if err != nil {
		return "", err
	}
	var report api.SelfCheck
	if slices.ContainsFunc(webhooks, receiver.wantsChecks) {
		if report, err = api.SystemSelfCheck.Do(ctx, run.API, api.None{}); err != nil {
			return "", err
		}
	}
	return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error {
		var states map[string]checkState
		err := tx.QueryRow(ctx, `
WITH last AS (DELETE FROM mesh.failing_checks RETURNING name, weight, published)
SELECT coalesce(jsonb_object_agg(name, to_jsonb(last)), '{}') FROM last`).Scan(&states)
		if err != nil {
			return fmt.Errorf("read the failing checks: %w", err)
		}
		if report.Findings == nil { // no check has run
			return nil
		}
		changes := updateChecks(states, report.Findings)
		_, err = tx.Exec(ctx, `
INSERT INTO mesh.failing_checks (name, weight, published)
SELECT key, (value->>'weight')::int, (value->>'published')::int FROM jsonb_each($1::jsonb)`, states)
		if err != nil {
			return fmt.Errorf("store the failing checks: %w", err)
		}
		return run.Events.Publish(ctx, tx, changes...)
	})
}

func (to receiver) wantsChecks() bool {
	return to.wantsAlerts() || (len(to.Types) > 0 && matchesEventType(to.Types, "check.failing"))
}

// updateChecks applies a run's findings to states. It returns an event for each check that has passed again, or has been
// worse in two consecutive runs; one run alone may have coincided with a restart.
func updateChecks(states map[string]checkState, findings []api.Finding) (changes []extension.Event) {
	byCheck, incomplete := map[string][]api.Finding{}, false
	for name := range states {
		byCheck[name] = nil
	}
	for _, f := range findings {
		incomplete = incomplete || strings.HasPrefix(f.Check, "extension.")
		if f.Severity != extension.SeverityInfo && matchesEventType(watchedChecks, f.Check) {
			byCheck[f.Check] = append(byCheck[f.Check], f)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byCheck)) {
		found, before, subject := byCheck[name], states[name], extension.Resource{Type: "check", ID: name}
		if len(found) == 0 {
			if incomplete { // the check may not have run
				continue
			}
			if delete(states, name); before.Published > 0 {
				changes = append(changes, extension.Event{Type: "check.recovered", Subject: subject})
			}
			continue
		}
		weight, worst := len(found), found[0]
		for _, f := range found {
			if f.Severity == extension.SeverityError {
				weight, worst = weight+1, f
			}
		}
		if states[name] = (checkState{weight, min(weight, before.Weight)}); states[name].Published > before.Published {
			changes = append(changes, extension.Event{Type: "check.failing", Subject: subject, Data: map[string]any{
				"message": fmt.Sprintf("%.1000s", worst.Message), "next": fmt.Sprintf("%.1000s", worst.Fix), "count": len(found),
			}})
		}
	}
	return changes
}
