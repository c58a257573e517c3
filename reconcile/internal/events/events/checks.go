package events

import (
	"cmp"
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

const (
	checkInterval = 5 * time.Minute
	// remindOfWarningsAfter is long, because an owner may leave a warning for weeks, and would learn to ignore a daily alert.
	remindOfWarningsAfter = 30 * 24 * time.Hour
)

// checkState tracks a check by its weight, which grows with the number and severity of its findings. Their messages
// cannot identify them, since many contain an age.
type checkState struct {
	Weight    int       `json:"weight"`
	Published int       `json:"published"`
	At        time.Time `json:"published_at"`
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
WITH last AS (DELETE FROM mesh.failing_checks RETURNING name, weight, published, published_at)
SELECT coalesce(jsonb_object_agg(name, to_jsonb(last)), '{}') FROM last`).Scan(&states)
		if err != nil {
			return fmt.Errorf("read the failing checks: %w", err)
		}
		if report.Findings == nil { // no check has run
			return nil
		}
		changes := updateChecks(states, report.Findings, run.Clock.Now())
		_, err = tx.Exec(ctx, `
INSERT INTO mesh.failing_checks (name, weight, published, published_at)
SELECT key, (value->>'weight')::int, (value->>'published')::int, (value->>'published_at')::timestamptz FROM jsonb_each($1::jsonb)`, states)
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
// worse in two consecutive runs; one run alone may have coincided with a restart. One finding can replace another
// unnoticed, so it also repeats the event: after remindAfter for an error, and otherwise after remindOfWarningsAfter.
func updateChecks(states map[string]checkState, findings []api.Finding, now time.Time) (changes []extension.Event) {
	byCheck, incomplete := map[string][]api.Finding{}, false
	for name := range states {
		byCheck[name] = nil
	}
	for _, f := range findings {
		incomplete = incomplete || strings.HasPrefix(f.Check, "extension.")
		if f.Severity != extension.SeverityInfo && f.Event == "" {
			if strings.HasPrefix(f.Check, "repository.") { // the rest is the cause, whose change is no recovery
				f.Check = "repository"
			}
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
		after := checkState{Weight: len(found), At: cmp.Or(before.At, now)}
		reminder := remindOfWarningsAfter
		for _, f := range found {
			if f.Severity == extension.SeverityError {
				after.Weight++
				reminder = remindAfter
			}
		}
		after.Published = min(after.Weight, before.Weight)
		if after.Published > before.Published || now.Sub(after.At) >= reminder {
			after.At = now
			changes = append(changes, extension.Event{Type: "check.failing", Subject: subject, Data: summarizeFindings(found)})
		}
		states[name] = after
	}
	return changes
}

// summarizeFindings shares the length of a message among the first findings.
func summarizeFindings(found []api.Finding) map[string]any {
	shown, next := found[:min(len(found), maxListedNames)], "mesh doctor"
	var messages []string
	for _, f := range shown {
		messages = append(messages, shorten(displayLine(f.Message), maxFieldRunes/len(shown)-len("; ")))
	}
	if len(found) == 1 {
		next = displayLine(found[0].Fix)
	}
	return map[string]any{"message": strings.Join(messages, "; "), "next": next, "count": len(found)}
}
