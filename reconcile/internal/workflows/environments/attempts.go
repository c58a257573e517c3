package environments

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// The automatic actions. Each must be safe to repeat, because it is recorded after it has run.
const (
	actionBuild   = "build"
	actionDeploy  = "deploy"
	actionRebuild = "rebuild"
	actionRemove  = "remove"
	actionDelete  = "delete"
)

const (
	maxRetryDelay = 5 * time.Minute
	// reportAfter is the number of failures that mesh doctor reports. A few are normal while an action waits for a node.
	reportAfter = 5
)

type task struct{ module, action string }

type attempt struct {
	revision  string
	failures  int
	message   string // of the last failure
	operation int64  // the ID of a deploy whose result is not recorded yet
	at        time.Time
}

func (a attempt) failed(err error) attempt {
	return attempt{revision: a.revision, failures: a.failures + 1, message: describe(err)}
}

// attempts runs each task once per revision, and retries failures with exponential backoff. A failing module thus
// delays no other.
type attempts struct {
	run  *extension.Run
	last map[task]attempt
	gate *applyGate
}

func loadAttempts(ctx context.Context, run *extension.Run) (attempts, error) {
	all := attempts{run: run, last: map[task]attempt{}}
	rows, err := run.Store.Query(ctx, `SELECT module, action, revision, failures, error, operation, attempted_at FROM mesh.automatic_attempts`)
	if err != nil {
		return all, fmt.Errorf("list automatic actions: %w", err)
	}
	var t task
	var a attempt
	_, err = pgx.ForEachRow(rows, []any{&t.module, &t.action, &a.revision, &a.failures, &a.message, &a.operation, &a.at}, func() error {
		all.last[t] = a
		return nil
	})
	return all, err
}

// try calls do if the task is due, and reports whether the task is done. It records do's error instead of returning it.
func (a attempts) try(ctx context.Context, t task, revision string, do func() error) (done bool, _ error) {
	last, due := a.next(t, revision)
	if !due {
		return last.failures == 0, nil
	}
	result := attempt{revision: revision}
	if err := do(); err != nil {
		result = last.failed(err)
	}
	return result.failures == 0, a.record(ctx, t, result)
}

// next returns the record of a task at a revision, and reports whether the task is due.
func (a attempts) next(t task, revision string) (_ attempt, due bool) {
	last, tried := a.last[t]
	if !tried || last.revision != revision {
		return attempt{revision: revision}, true
	}
	return last, last.failures > 0 && a.run.Clock.Now().Sub(last.at) >= backoff.Exponential(time.Second, maxRetryDelay, last.failures-1)
}

func (a attempts) record(ctx context.Context, t task, result attempt) error {
	return a.run.Tx(ctx, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, `
INSERT INTO mesh.automatic_attempts (module, action, revision, failures, error, operation) VALUES ($1, $2, $3, $4, $5, $6)
ON CONFLICT (module, action) DO UPDATE SET revision = $3, failures = $4, error = $5, operation = $6, attempted_at = excluded.attempted_at`,
			t.module, t.action, result.revision, result.failures, store.SanitizeText(result.message), result.operation)
		return err
	})
}

func describe(err error) string {
	if problem, ok := errors.AsType[*api.Error](err); ok && problem.Remedy != "" {
		return problem.Message + "; " + strings.ReplaceAll(problem.Remedy, "\n", "; ")
	}
	return err.Error()
}

// forget deletes the records of the tasks that are obsolete, so that they run again if they ever apply again.
func (a attempts) forget(ctx context.Context, obsolete func(task) bool) error {
	for t := range a.last {
		if !obsolete(t) {
			continue
		}
		err := a.run.Tx(ctx, func(tx pgx.Tx) error {
			_, err := tx.Exec(ctx, `DELETE FROM mesh.automatic_attempts WHERE module = $1 AND action = $2`, t.module, t.action)
			return err
		})
		if err != nil {
			return fmt.Errorf("forget the automatic actions on module %s: %w", t.module, err)
		}
	}
	return nil
}

func findFailingActions(ctx context.Context, q extension.Queryer) ([]api.Finding, error) {
	rows, err := q.Query(ctx, `SELECT module, action, error FROM mesh.automatic_attempts WHERE failures >= $1 ORDER BY 1, 2`, reportAfter)
	if err != nil {
		return nil, fmt.Errorf("list failed automatic actions: %w", err)
	}
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (api.Finding, error) {
		var module, action, message string
		err := row.Scan(&module, &action, &message)
		return api.Finding{
			Check: "auto." + action, Severity: extension.SeverityWarning,
			Message: fmt.Sprintf("cannot %s %s automatically: %s", action, module, message),
			Fix:     "correct the cause; the controller retries at least every five minutes",
		}, err
	})
}
