package events

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/extension"
)

// Bounds of the exponential backoff after a failed delivery.
const (
	minBackoff = 5 * time.Second
	maxBackoff = 15 * time.Minute
)

// maxRetryAfter limits how long a receiver's Retry-After header can postpone deliveries.
const maxRetryAfter = time.Hour

// isDue is the SQL condition for a webhook or delivery that should be tried now. A due time over 2 hours
// ahead also matches. No backoff is that long, so the clock must have been set back, and waiting would stall
// delivery.
const isDue = `(due <= mesh.mesh_now() OR due > mesh.mesh_now() + interval '2 hours')`

// deliveriesPerRun is the maximum number of events that one reconciler run posts to a webhook.
const deliveriesPerRun = 50

// maxRunTime limits how long one reconciler run keeps delivering events to a single webhook.
const maxRunTime = 3 * time.Second

// delivery is an event that is ready to be posted to a webhook.
type delivery struct {
	position int64
	event    string
	body     json.RawMessage
	attempts int
}

// deliverEvents posts the events that are due for the webhook whose ID is key. If key is periodicKey, it
// instead queues one run for each webhook that has events due.
func (e *events) deliverEvents(ctx context.Context, run *extension.Run, key string) (string, error) {
	if key == periodicKey {
		return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error {
			rows, err := tx.Query(ctx, `
SELECT id FROM mesh.webhooks w WHERE `+isDue+`
AND EXISTS (SELECT FROM mesh.webhook_deliveries WHERE webhook = w.id AND NOT dead AND `+isDue+`)`)
			if err != nil {
				return fmt.Errorf("list webhooks that have events ready to send: %w", err)
			}
			webhooks, err := pgx.CollectRows(rows, pgx.RowTo[string])
			if err != nil {
				return fmt.Errorf("list webhooks with due events: %w", err)
			}
			return run.Work.EnqueueMany(ctx, tx, workDeliver, webhooks)
		})
	}
	to, due, err := readDueDeliveries(ctx, run, key)
	if err != nil || len(due) == 0 {
		return extension.Done, err
	}
	sender, err := newSender(ctx, run.Context, to)
	if err != nil {
		return "", err
	}
	start := time.Now()
	for _, d := range due {
		if time.Since(start) > maxRunTime {
			break // out of time; give other webhooks a turn
		}
		problem := sender.send(ctx, d.event, d.body)
		if ctx.Err() != nil {
			return "", ctx.Err()
		}
		err := run.Tx(ctx, func(tx pgx.Tx) error {
			if problem != nil && isReceiverUnavailable(problem) {
				return e.backOffWebhook(ctx, tx, key, problem)
			}
			return e.recordDeliveryAttempt(ctx, tx, key, d, problem)
		})
		if err != nil {
			return "", fmt.Errorf("record delivery attempt for webhook %s: %w", key, err)
		}
		if problem != nil && isReceiverUnavailable(problem) {
			return extension.Done, nil
		}
	}
	return extension.SyncAgain, nil
}

// isReceiverUnavailable reports whether a webhook's server is down or overloaded (no response, 5xx or 429).
// If so, there is no point in sending it more events now.
func isReceiverUnavailable(problem error) bool {
	if errors.Is(problem, errMailRejected) || errors.Is(problem, errSomeRecipients) {
		return false
	}
	var refused extension.Refused
	return !errors.As(problem, &refused) || refused.Status >= http.StatusInternalServerError || refused.Status == http.StatusTooManyRequests
}

// readDueDeliveries returns a webhook's receiver and the events to post now. It returns no events if the webhook
// is backing off or was removed.
//
// For a receiver that needs strict order, only the oldest undelivered event of each sequence is considered. The column
// subject holds the sequence.
func readDueDeliveries(ctx context.Context, run *extension.Run, webhook string) (to receiver, due []delivery, err error) {
	err = run.Tx(ctx, func(tx pgx.Tx) error {
		found, err := readReceivers(ctx, tx, `id = $1 AND `+isDue, webhook)
		if err != nil {
			return err
		}
		if len(found) == 0 {
			return nil
		}
		to = found[0]
		waiting := `SELECT * FROM mesh.webhook_deliveries WHERE webhook = $1 AND NOT dead`
		if to.needsStrictOrder() {
			waiting = `SELECT DISTINCT ON (subject) * FROM mesh.webhook_deliveries WHERE webhook = $1 AND NOT dead ORDER BY subject, position`
		}
		rows, err := tx.Query(ctx, `
SELECT position, event, body, attempts FROM (`+waiting+`) AS waiting
WHERE `+isDue+` ORDER BY position LIMIT $2`, webhook, deliveriesPerRun)
		if err != nil {
			return fmt.Errorf("list events waiting to be sent to webhook %s: %w", webhook, err)
		}
		due, err = pgx.CollectRows(rows, func(row pgx.CollectableRow) (d delivery, err error) {
			err = row.Scan(&d.position, &d.event, &d.body, &d.attempts)
			return d, err
		})
		if err != nil {
			return fmt.Errorf("list events waiting to be sent to webhook %s: %w", webhook, err)
		}
		return nil
	})
	return to, due, err
}

// retryDelay returns the backoff after the given number of consecutive failures.
func retryDelay(attempts int) time.Duration { return min(minBackoff<<min(attempts, 20), maxBackoff) }

// recordDeliveryAttempt removes a delivered event from the webhook's queue, or schedules a rejected event for
// a retry. An event that is still rejected after Config.GiveUp becomes a dead letter and is no longer
// retried.
func (e *events) recordDeliveryAttempt(ctx context.Context, tx pgx.Tx, webhook string, d delivery, problem error) error {
	message := ""
	if problem != nil {
		message = plainText(problem.Error())
	}
	var err error
	if problem == nil || errors.Is(problem, errSomeRecipients) {
		// A retry of a superseded event would report a failure after its recovery.
		_, err = tx.Exec(ctx, `
DELETE FROM mesh.webhook_deliveries d USING mesh.webhook_deliveries sent
WHERE sent.position = $1 AND (d.webhook, d.subject) = (sent.webhook, sent.subject) AND NOT d.dead
  AND (d.position = $1 OR (d.position < $1 AND d.attempts > 0))`, d.position)
	} else {
		_, err = tx.Exec(ctx, `
UPDATE mesh.webhook_deliveries SET attempts = attempts + 1, due = mesh.mesh_now() + $2::interval,
  dead = since <= mesh.mesh_now() - $3::interval WHERE position = $1`,
			d.position, retryDelay(d.attempts), e.config.GiveUp)
	}
	if err == nil {
		_, err = tx.Exec(ctx, `UPDATE mesh.webhooks SET attempts = 0, problem = left($2, 500) WHERE id = $1 AND (attempts, problem) <> (0, left($2, 500))`,
			webhook, message)
	}
	return err
}

// backOffWebhook postpones all deliveries to an unavailable receiver. Events that have waited longer than
// Config.GiveUp become dead letters and are no longer retried.
func (e *events) backOffWebhook(ctx context.Context, tx pgx.Tx, webhook string, problem error) error {
	var attempts int
	err := tx.QueryRow(ctx, `UPDATE mesh.webhooks SET attempts = attempts + 1, problem = left($2, 500) WHERE id = $1 RETURNING attempts`,
		webhook, plainText(problem.Error())).Scan(&attempts)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil // the webhook was removed
	}
	if err == nil {
		delay := retryDelay(attempts - 1)
		if throttled := (extension.Throttled{}); errors.As(problem, &throttled) {
			delay = max(delay, min(throttled.RetryAfter, maxRetryAfter))
		}
		_, err = tx.Exec(ctx, `UPDATE mesh.webhooks SET due = mesh.mesh_now() + $2::interval WHERE id = $1`, webhook, delay)
	}
	if err == nil {
		_, err = tx.Exec(ctx, `UPDATE mesh.webhook_deliveries SET dead = true WHERE webhook = $1 AND NOT dead AND since <= mesh.mesh_now() - $2::interval`,
			webhook, e.config.GiveUp)
	}
	return err
}
