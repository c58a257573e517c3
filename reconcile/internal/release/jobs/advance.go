package jobs

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// connectTimeout is how long a run waits for a host that is not connected.
const connectTimeout = 5 * time.Minute

// activeRun is a run that has not ended, with the state of its start command.
type activeRun struct {
	api.JobRun
	command  string // empty while the run waits for its turn
	overdue  bool
	nodeGone bool
	unsent   bool // the command has not left the controller
	waited   time.Duration
	refusal  string
}

// readActiveRun returns the oldest active run that matches a condition, or [pgx.ErrNoRows].
func readActiveRun(ctx context.Context, tx pgx.Tx, condition string, args ...any) (r activeRun, err error) {
	r.JobRun, err = scanRun(tx.QueryRow(ctx, `
SELECT `+runColumns+`, coalesce(command, ''), coalesce(deadline < mesh.mesh_now(), false),
  NOT EXISTS (SELECT FROM mesh.nodes n WHERE n.name = r.node),
  state = 'pending' AND coalesce(unsent, command IS NULL), coalesce(waited, '0'), coalesce(refusal, '')
FROM mesh.job_runs r LEFT JOIN LATERAL (
  SELECT c.sent_at IS NULL AND c.state IN ('pending', 'expired') AS unsent, mesh.mesh_now() - c.asked_at AS waited,
    CASE c.state WHEN 'failed' THEN c.message END AS refusal
  FROM mesh.commands c WHERE c.id = r.command) AS started ON true
WHERE ended_at IS NULL AND `+condition+` ORDER BY position LIMIT 1`, args...),
		&r.command, &r.overdue, &r.nodeGone, &r.unsent, &r.waited, &r.refusal)
	if err != nil {
		return r, fmt.Errorf("read active job run: %w", err)
	}
	return r, nil
}

// advanceJob sends a job's oldest active run to its node, or ends it if no report can be expected any more.
// Later runs wait, so runs never overlap.
func advanceJob(ctx context.Context, c *extension.Context, tx pgx.Tx, job string, enforceDeadline bool) error {
	if err := lockJob(ctx, tx, job); err != nil {
		return err
	}
	r, err := readActiveRun(ctx, tx, `module || '/' || job = $1`, job)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return nil
	case err != nil:
		return err
	case r.nodeGone && r.unsent:
		return endRun(ctx, c, tx, r.ID, api.JobFailed, "not started: node "+r.Node+" was removed")
	case r.nodeGone:
		return endRun(ctx, c, tx, r.ID, api.JobUnknown, "node "+r.Node+" was removed before it reported the outcome")
	case r.command == "":
		return sendRun(ctx, c, tx, r.JobRun)
	case r.refusal != "" && r.State == api.JobPending:
		return endRun(ctx, c, tx, r.ID, api.JobFailed, "not started: "+r.refusal)
	case r.unsent && r.waited > connectTimeout:
		return endRun(ctx, c, tx, r.ID, api.JobFailed, "not started: the host on "+r.Node+" is not connected")
	case r.overdue && enforceDeadline:
		return endRun(ctx, c, tx, r.ID, api.JobUnknown, "node "+r.Node+" did not report the outcome in time")
	}
	return nil
}

func sendRun(ctx context.Context, c *extension.Context, tx pgx.Tx, run api.JobRun) error {
	var in command.StartJobIn
	var maxDuration time.Duration
	var registry []byte
	err := tx.QueryRow(ctx, `
SELECT payload, max_duration, (SELECT body::jsonb #> '{config,artifact-store}' FROM mesh.node_parts p JOIN mesh.parts ON digest = p.wanted
  WHERE (p.node, p.kind) = (r.node, 'addresses'))
FROM mesh.job_runs r WHERE id = $1`, run.ID).Scan(&in, &maxDuration, &registry)
	if err != nil {
		return fmt.Errorf("read job run %s: %w", run.ID, err)
	}
	in.Registry, in.StartBy = registry, c.Clock.Now().Add(command.JobStartTimeout).UTC()
	// The command outlives StartBy, so that a host that returns late can report that it never started the run.
	deadline := in.StartBy.Add(maxDuration)
	id, err := c.Commands.Enqueue(ctx, tx, extension.Command{
		Node: run.Node, Kind: command.StartJob.Name, Payload: in, By: run.By, NotAfter: deadline,
		Key: workAdvance + ":" + jobOf(run) + ":" + run.ID,
	})
	if err != nil {
		return err
	}
	return store.Exec(ctx, tx, "mark job run "+run.ID+" as sent",
		`UPDATE mesh.job_runs SET command = $2, deadline = $3 WHERE id = $1`, run.ID, id, deadline)
}

// endRun records an outcome and wakes the work that waits for it. The caller holds the job's lock.
func endRun(ctx context.Context, c *extension.Context, tx pgx.Tx, id, state, message string) error {
	var startCommand, wakeKind, wakeKey string
	run, err := scanRun(tx.QueryRow(ctx, `
UPDATE mesh.job_runs SET state = $2, message = $3, payload = NULL, ended_at = coalesce(ended_at, mesh.mesh_now())
WHERE id = $1 RETURNING `+runColumns+`, coalesce(command, ''), wake_kind, wake_key`, id, state, message),
		&startCommand, &wakeKind, &wakeKey)
	if err != nil {
		return fmt.Errorf("record the outcome of job run %s: %w", id, err)
	}
	if err := c.Commands.Cancel(ctx, tx, startCommand); err != nil {
		return err
	}
	if wakeKind != "" {
		if err := c.Work.Enqueue(ctx, tx, wakeKind, wakeKey, time.Time{}); err != nil {
			return err
		}
	}
	if err := c.Work.Enqueue(ctx, tx, workAdvance, jobOf(run), time.Time{}); err != nil {
		return err
	}
	return c.Events.Publish(ctx, tx, outcomeEvent(run))
}

func outcomeEvent(run api.JobRun) extension.Event {
	subject := extension.Resource{Type: "module", ID: run.Module}
	data := map[string]any{"job": run.Job, "run": run.ID, "node": run.Node, "trigger": run.Trigger, "state": run.State, "message": run.Message}
	switch run.State {
	case api.JobSucceeded:
		return extension.Event{Type: "job.succeeded", Subject: subject, Data: data}
	case api.JobSkipped:
		return extension.Event{Type: "job.skipped", Subject: subject, Data: data}
	}
	return extension.Event{Type: "job.failed", Subject: subject, Data: data}
}
