package jobs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// maxMessage limits the message of a status, in characters.
const maxMessage = 2000

var reportedStates = []string{api.JobRunning, api.JobSucceeded, api.JobFailed, api.JobTimedOut, api.JobCancelled, api.JobUnknown}

// HandleStatus is the [inventory.Topic] handler for [command.JobTopic].
func HandleStatus(ctx context.Context, c *extension.Context, node string, d bus.Delivery) error {
	identity, err := store.Value[[]byte](ctx, c.Store, "read the identity of node "+node,
		`SELECT (SELECT identity FROM mesh.nodes WHERE name = $1)`, node)
	if err != nil {
		return err
	}
	if signature, _ := d.Headers[command.SignatureHeader].([]byte); !command.Attested(identity, node, d.Body, signature) {
		return inventory.Refuse(ctx, c.Store, d, node+" did not sign this job status")
	}
	var status command.JobStatus
	if err := json.Unmarshal(d.Body, &status); err != nil || !isValidStatus(status) {
		return inventory.Refuse(ctx, c.Store, d, "malformed job status")
	}
	return c.Transact(ctx, func(tx pgx.Tx) error { return RecordStatus(ctx, c, tx, node, status) })
}

func isValidStatus(s command.JobStatus) bool {
	return slices.Contains(reportedStates, s.State) && len(s.Log) <= command.MaxJobLog && s.Dropped >= 0 &&
		(s.ExitCode == nil || (*s.ExitCode >= -1 && *s.ExitCode <= 255))
}

// RecordStatus stores a node's report on one of its runs, and ignores reports on other runs. The first outcome
// from the node is final. It replaces one that the controller assumed.
func RecordStatus(ctx context.Context, c *extension.Context, tx pgx.Tx, node string, s command.JobStatus) error {
	run, err := lockRun(ctx, tx, store.SanitizeText(s.Run))
	if errors.Is(err, pgx.ErrNoRows) {
		return nil
	}
	if err != nil || run.Node != node {
		return err
	}
	if s.State == api.JobRunning {
		return recordProgress(ctx, tx, s)
	}
	// The earlier log is kept if the container has disappeared.
	updated, err := tx.Exec(ctx, `
UPDATE mesh.job_runs SET confirmed = true, exit_code = $2, started_at = coalesce($3, started_at), ended_at = $4, download_failed = $7,
  log = coalesce(nullif($5, ''), log), log_dropped = CASE WHEN $5 = '' THEN log_dropped ELSE $6 END
WHERE id = $1 AND NOT confirmed`,
		run.ID, s.ExitCode, nullIfZero(s.Started), nullIfZero(s.Ended), store.SanitizeText(s.Log), s.Dropped, s.DownloadFailed)
	if err != nil {
		return fmt.Errorf("store the result of job run %s: %w", run.ID, err)
	}
	if updated.RowsAffected() == 0 {
		return nil
	}
	return endRun(ctx, c, tx, run.ID, s.State, fmt.Sprintf("%.*s", maxMessage, store.SanitizeText(s.Message)))
}

// recordProgress ignores a status that a later one has overtaken.
func recordProgress(ctx context.Context, tx pgx.Tx, s command.JobStatus) error {
	return store.Exec(ctx, tx, "store the progress of job run "+s.Run, `
UPDATE mesh.job_runs SET state = 'running', started_at = $2, deadline = least(deadline, mesh.mesh_now() + max_duration),
  log = $3, log_dropped = $4
WHERE id = $1 AND ended_at IS NULL AND log_dropped - $4 <= octet_length($3::text) - octet_length(log)`,
		store.SanitizeText(s.Run), nullIfZero(s.Started), store.SanitizeText(s.Log), s.Dropped)
}
