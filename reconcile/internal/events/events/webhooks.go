package events

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// signingSecretRef returns the reference to a webhook's stored signing secret.
func signingSecretRef(id string) extension.Secret { return extension.Secret{Name: "webhook/" + id} }

// tokenRef returns the reference to the token or password with which a webhook authenticates.
func tokenRef(id string) extension.Secret { return extension.Secret{Name: "webhook-token/" + id} }

func addWebhook(ctx context.Context, c *extension.MethodContext, in api.WebhookAddIn) (api.WebhookAddOut, error) {
	if err := checkTypes(ctx, c, in.Types); err != nil {
		return api.WebhookAddOut{}, err
	}
	to := receiver{ID: cmp.Or(in.ID, strings.ToLower(rand.Text()[:8])), URL: endpointOf(in), Format: formatOf(in), Types: append([]string{}, in.Types...)}
	to.Options = webhookOptions{
		Sentences: to.Format != api.WebhookStandard && to.Format != api.WebhookHeartbeat && !isForge(to.Format),
		HasToken:  in.Token != "", User: in.User, From: in.From, To: in.To, Repository: in.Repository,
	}
	key := make([]byte, 32)
	_, _ = rand.Read(key) // never fails
	out := api.WebhookAddOut{Webhook: to.display(api.Webhook{}), Secret: cmp.Or(in.Secret, "whsec_"+base64.StdEncoding.EncodeToString(key))}
	err := c.Tx.QueryRow(ctx, `
INSERT INTO mesh.webhooks (id, url, format, types, options, created_by, after)
SELECT $1, $2, $3, $4, $5, $6, coalesce(max(id), 0) FROM mesh.outbox ON CONFLICT DO NOTHING RETURNING created`,
		to.ID, to.URL, to.Format, to.Types, to.Options, c.Caller.Name).Scan(&out.Webhook.Created)
	if errors.Is(err, pgx.ErrNoRows) {
		return out, &api.Error{Code: api.CodeConflict, Message: "webhook " + to.ID + " already exists", Remedy: "choose another ID"}
	}
	if err != nil {
		return out, fmt.Errorf("add a webhook: %w", err)
	}
	if to.Format != api.WebhookStandard && to.Format != api.WebhookSlack {
		// After a downgrade, the controller would not know the format, and would post every event as JSON. It must select none.
		// A heartbeat selects none in any release.
		_, err := c.Tx.Exec(ctx, `
UPDATE mesh.webhooks SET options = options || jsonb_build_object('after', CASE format WHEN $3 THEN $2::bigint ELSE after END), after = $2 WHERE id = $1`,
			to.ID, int64(math.MaxInt64), api.WebhookHeartbeat)
		if err != nil {
			return out, fmt.Errorf("add a webhook: %w", err)
		}
	}
	if to.Options.HasToken {
		if err := c.Secrets.Put(ctx, c.Tx, tokenRef(to.ID), []byte(in.Token)); err != nil {
			return out, err
		}
	}
	return out, c.Secrets.Put(ctx, c.Tx, signingSecretRef(to.ID), []byte(out.Secret))
}

func removeWebhook(ctx context.Context, c *extension.MethodContext, in api.WebhookRef) (api.None, error) {
	deleted, err := c.Tx.Exec(ctx, `DELETE FROM mesh.webhooks WHERE id = $1`, in.ID)
	if err != nil {
		return api.None{}, fmt.Errorf("remove webhook %s: %w", in.ID, err)
	}
	if deleted.RowsAffected() == 0 {
		return api.None{}, webhookNotFoundError(in.ID)
	}
	if err := c.Secrets.Delete(ctx, c.Tx, tokenRef(in.ID)); err != nil {
		return api.None{}, err
	}
	return api.None{}, c.Secrets.Delete(ctx, c.Tx, signingSecretRef(in.ID))
}

func webhookNotFoundError(id string) error {
	return &api.Error{Code: api.CodeNotFound, Message: "there is no webhook " + id, Remedy: "mesh webhook ls"}
}

// replayWebhook schedules an immediate retry of a webhook's undelivered events, in their original order. This
// includes events whose retries had already been abandoned.
func replayWebhook(ctx context.Context, c *extension.MethodContext, in api.WebhookReplayIn) (api.WebhookReplayOut, error) {
	var exists bool
	if err := c.Tx.QueryRow(ctx, `SELECT EXISTS (SELECT FROM mesh.webhooks WHERE id = $1)`, in.ID).Scan(&exists); err != nil {
		return api.WebhookReplayOut{}, fmt.Errorf("look up webhook %s: %w", in.ID, err)
	}
	if !exists {
		return api.WebhookReplayOut{}, webhookNotFoundError(in.ID)
	}
	updated, err := c.Tx.Exec(ctx, `
WITH again AS (UPDATE mesh.webhooks SET attempts = 0, due = mesh.mesh_now() WHERE id = $1)
UPDATE mesh.webhook_deliveries SET dead = false, attempts = 0, since = mesh.mesh_now(), due = mesh.mesh_now() WHERE webhook = $1`, in.ID)
	if err != nil {
		return api.WebhookReplayOut{}, fmt.Errorf("requeue undelivered events for webhook %s: %w", in.ID, err)
	}
	return api.WebhookReplayOut{Events: int(updated.RowsAffected())}, c.Work.Enqueue(ctx, c.Tx, workDeliver, in.ID, time.Time{})
}

func listWebhooks(ctx context.Context, c *extension.MethodContext, _ api.None) (api.WebhookListOut, error) {
	webhooks, err := readWebhooks(ctx, c.Tx)
	return api.WebhookListOut{Webhooks: webhooks}, err
}

func readWebhooks(ctx context.Context, tx pgx.Tx) ([]api.Webhook, error) {
	rows, err := tx.Query(ctx, `
SELECT w.id, w.url, w.format, w.types, w.options, w.created, w.problem, count(d.position) FILTER (WHERE NOT d.dead), count(d.position) FILTER (WHERE d.dead)
FROM mesh.webhooks w LEFT JOIN mesh.webhook_deliveries d ON d.webhook = w.id GROUP BY w.id ORDER BY w.created, w.id`)
	if err != nil {
		return nil, fmt.Errorf("list webhooks and their delivery status: %w", err)
	}
	webhooks, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (w api.Webhook, err error) {
		var to receiver
		err = row.Scan(&to.ID, &to.URL, &to.Format, &to.Types, &to.Options, &w.Created, &w.Problem, &w.Waiting, &w.Dead)
		return to.display(w), err
	})
	if err != nil {
		return nil, fmt.Errorf("list webhooks and their delivery status: %w", err)
	}
	return webhooks, nil
}

// fanOutEvents copies new events to the delivery queue of each subscribed webhook. It saves its position in
// the event log in the same transaction.
func fanOutEvents(ctx context.Context, run *extension.Run, _ string) (string, error) {
	outcome := extension.Done
	err := run.Tx(ctx, func(tx pgx.Tx) error {
		cursor, err := extension.LoadCursor(ctx, tx, cursorName)
		if err != nil {
			return err
		}
		entries, err := extension.ReadOutbox(ctx, tx, cursor, pageSize)
		if err != nil || len(entries) == 0 {
			return err
		}
		webhooks, err := readReceivers(ctx, tx, `true`)
		if err != nil {
			return err
		}
		for _, webhook := range webhooks {
			if err := enqueueDeliveries(ctx, run, tx, webhook, entries); err != nil {
				return err
			}
		}
		if len(entries) == pageSize {
			outcome = extension.SyncAgain
		}
		return extension.SaveCursor(ctx, tx, cursorName, entries[len(entries)-1].Cursor)
	})
	return outcome, err
}

// enqueueDeliveries queues the events that match a webhook's subscription and schedules their delivery.
func enqueueDeliveries(ctx context.Context, run *extension.Run, tx pgx.Tx, webhook receiver, entries []extension.Entry) error {
	var ids, subjects []string
	var bodies []map[string]any
	for _, entry := range entries {
		if entry.ID <= webhook.After {
			continue
		}
		event := toAPIEvent(entry)
		sequence, selected, err := webhook.selectEvent(ctx, tx, event)
		if err != nil {
			return err
		}
		if selected {
			ids, subjects, bodies = append(ids, event.ID), append(subjects, sequence), append(bodies, webhookPayload(event))
		}
	}
	if len(ids) == 0 {
		return nil
	}
	_, err := tx.Exec(ctx, `
INSERT INTO mesh.webhook_deliveries (webhook, event, subject, body)
SELECT $1, e.event, e.subject, e.body FROM unnest($2::text[], $3::text[], $4::jsonb[]) WITH ORDINALITY AS e (event, subject, body, place) ORDER BY e.place`,
		webhook.ID, ids, subjects, bodies)
	if err != nil {
		return fmt.Errorf("queue events for webhook %s: %w", webhook.ID, err)
	}
	return run.Work.Enqueue(ctx, tx, workDeliver, webhook.ID, time.Time{})
}

// webhookPayload converts an event to the Standard Webhooks payload format.
func webhookPayload(e api.Event) map[string]any {
	return map[string]any{"type": e.Type, "timestamp": e.At, "tenant": e.Tenant, "subject": e.Subject, "data": e.Data}
}

// pruneDeadLetters deletes dead letters older than Config.Retention, and the problems that have not ended within a
// year, such as those of removed modules.
func (e *events) pruneDeadLetters(ctx context.Context, run *extension.Run, _ string) (string, error) {
	return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, `
WITH abandoned AS (DELETE FROM mesh.webhook_problems WHERE sent < mesh.mesh_now() - interval '1 year')
DELETE FROM mesh.webhook_deliveries WHERE dead AND since < mesh.mesh_now() - $1::interval`, e.config.Retention)
		if err != nil {
			return fmt.Errorf("delete old webhook events that could not be delivered: %w", err)
		}
		return nil
	})
}

// matchesEventType reports whether any pattern matches the event type. An empty list matches all types except
// usage.recorded, which would send a chat channel a message for each tenant every hour.
func matchesEventType(patterns []string, event string) bool {
	return (len(patterns) == 0 && event != "usage.recorded") || slices.ContainsFunc(patterns, func(pattern string) bool {
		prefix, wildcard := strings.CutSuffix(pattern, "*")
		return pattern == event || (wildcard && strings.HasPrefix(event, prefix))
	})
}
