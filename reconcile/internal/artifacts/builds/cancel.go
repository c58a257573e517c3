package builds

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// Reason codes for builds that the controller ends without a result from a builder.
const (
	reasonLost            = "BuildersLost"
	reasonResultsRejected = "AnswersRefused"
	reasonCancelled       = "Cancelled"
	reasonSuperseded      = "Superseded"
	reasonBaseFailed      = "BaseFailed"
)

// cancelTimeout is how long a builder has to confirm a cancellation. After that the controller records the
// cancellation itself and ignores any later result.
const cancelTimeout = time.Minute

// cancelBuild cancels a build. A queued build ends immediately; a running one ends when its builder confirms,
// usually within seconds.
func (b *Builds) cancelBuild(ctx context.Context, c *extension.MethodContext, in api.BuildCancelIn) (api.Build, error) {
	found, err := findBuild(ctx, c.Tx, c.Scope, in.ID, true)
	if err != nil {
		return api.Build{}, err
	}
	if !found.Ended.IsZero() {
		return api.Build{}, &api.Error{
			Code: api.CodeConflict, Message: fmt.Sprintf("build %s has already ended: %s", found.ID, found.State),
			Remedy: "mesh builds show " + found.ID,
		}
	}
	cause := schema.BuildError{Reason: reasonCancelled, Message: "cancelled by " + c.Caller.Name, Remedy: "run mesh build to start it again"}
	if err := b.requestBuildCancellation(ctx, c.Context, c.Tx, found.ID, cause); err != nil {
		return api.Build{}, err
	}
	return findBuild(ctx, c.Tx, c.Scope, found.ID, false)
}

// supersedeBuilds cancels the older builds that are still pending, naming the newer build as the reason.
func (b *Builds) supersedeBuilds(ctx context.Context, c *extension.Context, tx pgx.Tx, newer string, older []string) error {
	cause := schema.BuildError{
		Reason: reasonSuperseded, Message: "superseded by newer build " + newer + " of the same module", Remedy: "mesh builds show " + newer,
	}
	for _, id := range older {
		if err := b.requestBuildCancellation(ctx, c, tx, id, cause); err != nil {
			return err
		}
	}
	return nil
}

// requestBuildCancellation marks a pending build as cancelled and queues work to notify the builders. A build
// that has not started ends immediately.
func (b *Builds) requestBuildCancellation(ctx context.Context, c *extension.Context, tx pgx.Tx, id string, cause schema.BuildError) error {
	var started *time.Time
	err := tx.QueryRow(ctx, `
UPDATE mesh.builds SET cancelled_at = coalesce(cancelled_at, mesh.mesh_now()), cancel_error = coalesce(cancel_error, $2)
WHERE id = $1 AND outcome = '' RETURNING started_at`, id, cause).Scan(&started)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil // the build has already ended
	}
	if err != nil {
		return fmt.Errorf("cancel build %s: %w", id, err)
	}
	if started == nil {
		if err := b.recordCancelledResult(ctx, tx, id, c.Clock.Now()); err != nil {
			return err
		}
	}
	return c.Work.Enqueue(ctx, tx, workCancel, id, time.Time{})
}

// recordCancelledResult records a cancelled result without waiting for a builder.
func (b *Builds) recordCancelledResult(ctx context.Context, tx pgx.Tx, id string, now time.Time) error {
	result := schema.Result{Schema: schema.Version, ID: id, Outcome: schema.OutcomeCancelled, Started: now, Ended: now}
	var builder string
	var started *time.Time
	err := tx.QueryRow(ctx, `SELECT repository, path, ref, module, cancel_error, builder, started_at FROM mesh.builds WHERE id = $1`, id).
		Scan(&result.Repository, &result.Path, &result.Ref, &result.Module, &result.Error, &builder, &started)
	if err != nil {
		return fmt.Errorf("cancel build %s: %w", id, err)
	}
	if started != nil {
		result.Started = *started
	}
	return storeBuildResult(ctx, tx, builder, result)
}

// syncCancellationSignal creates or removes a build's cancellation marker, a RabbitMQ queue binding that
// builders poll for. The marker must stay while a builder could still receive the cancelled job. It is
// therefore removed only when the build's result arrives or the build queue is empty.
func (b *Builds) syncCancellationSignal(ctx context.Context, run *extension.Run, id string) (string, error) {
	var cancelled, answered *time.Time
	var bound bool
	var outcome string
	err := run.Store.QueryRow(ctx, `SELECT cancelled_at, answered_at, cancel_bound, outcome FROM mesh.builds WHERE id = $1`, id).
		Scan(&cancelled, &answered, &bound, &outcome)
	if errors.Is(err, pgx.ErrNoRows) || (err == nil && cancelled == nil) {
		return extension.Done, nil
	}
	if err != nil {
		return "", fmt.Errorf("read the cancellation state of build %s: %w", id, err)
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	binding := bus.Binding{Exchange: bus.Answers, Key: bus.KeyBuildCancelled(id)}
	if answered != nil {
		if err := b.config.Bus.Unbind(ctx, bus.BuildsCancelled, binding); err != nil {
			return "", err
		}
	} else if err := b.config.Bus.Bind(ctx, bus.BuildsCancelled, binding); err != nil {
		return "", err
	}
	return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, `UPDATE mesh.builds SET cancel_bound = $2 WHERE id = $1`, id, answered == nil)
		return err
	})
}

// recordCancelAck records that a builder has acknowledged a build's cancellation.
//
// A cancellation is signalled by a RabbitMQ queue binding (see [bus.KeyBuildCancelled]). That binding is no
// longer needed, so its removal is scheduled.
func recordCancelAck(ctx context.Context, c *extension.Context, tx pgx.Tx, id string) error {
	tag, err := tx.Exec(ctx, `
UPDATE mesh.builds SET answered_at = mesh.mesh_now() WHERE id = $1 AND cancelled_at IS NOT NULL AND answered_at IS NULL`, id)
	if err != nil {
		return fmt.Errorf("record cancellation acknowledgement for build %s: %w", id, err)
	}
	if tag.RowsAffected() == 0 {
		return nil
	}
	return c.Work.Enqueue(ctx, tx, workCancel, id, time.Time{})
}

// sweepCancelledBuilds records a build as cancelled if its builder did not confirm the cancellation in time.
//
// Builders learn that a build is cancelled from a RabbitMQ binding, so the sweep also recreates bindings that
// the broker lost. It removes a finished build's binding only if the build queue is empty, because then no
// builder can still start that build.
func (b *Builds) sweepCancelledBuilds(ctx context.Context, run *extension.Run, queueEmpty bool) error {
	return run.Tx(ctx, func(tx pgx.Tx) error {
		rows, err := tx.Query(ctx, `
SELECT id, outcome = '' AND cancelled_at < mesh.mesh_now() - $1::interval FROM mesh.builds
WHERE cancel_bound OR cancelled_at IS NOT NULL AND outcome = ''`, cancelTimeout)
		if err != nil {
			return fmt.Errorf("read cancelled builds: %w", err)
		}
		type row struct {
			ID   string
			Late bool
		}
		open, err := pgx.CollectRows(rows, pgx.RowToStructByPos[row])
		if err != nil {
			return fmt.Errorf("read cancelled builds: %w", err)
		}
		for _, r := range open {
			if r.Late {
				if err := b.recordCancelledResult(ctx, tx, r.ID, run.Clock.Now()); err != nil {
					return err
				}
			}
			if queueEmpty {
				if err := markCancellationAcknowledged(ctx, tx, r.ID); err != nil {
					return err
				}
			}
			if err := run.Work.Enqueue(ctx, tx, workCancel, r.ID, time.Time{}); err != nil {
				return err
			}
		}
		return nil
	})
}

// markCancellationAcknowledged lets a cancelled build's binding be removed. It skips a recent cancellation,
// because the queue may look empty while it still holds the job.
func markCancellationAcknowledged(ctx context.Context, tx pgx.Tx, id string) error {
	return store.Exec(ctx, tx, "finish cancellation of build "+id, `
UPDATE mesh.builds SET answered_at = mesh.mesh_now()
WHERE id = $1 AND outcome <> '' AND answered_at IS NULL AND cancelled_at < mesh.mesh_now() - $2::interval`, id, republishAfter)
}

// addCancelReason prefixes the error of a cancelled result with the stored reason for the cancellation.
func addCancelReason(ctx context.Context, tx pgx.Tx, result *schema.Result) error {
	if result.Outcome != schema.OutcomeCancelled {
		return nil
	}
	var stored []byte
	if err := tx.QueryRow(ctx, `SELECT cancel_error FROM mesh.builds WHERE id = $1`, result.ID).Scan(&stored); err != nil {
		return fmt.Errorf("read the cancellation reason for build %s: %w", result.ID, err)
	}
	if stored == nil {
		return nil
	}
	var cause schema.BuildError
	if err := json.Unmarshal(stored, &cause); err != nil {
		return fmt.Errorf("decode the cancellation reason for build %s: %w", result.ID, err)
	}
	if result.Error != nil && result.Error.Message != "" {
		cause.Message += " (" + result.Error.Message + ")"
	}
	result.Error = &cause
	return nil
}
