package events

import (
	"context"
	"embed"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

//go:embed migrations/*.sql
var migrations embed.FS

// The work* constants name this extension's reconcilers. cursorName names the stored position of the last
// event that was queued for webhook delivery.
const (
	workFanOut    = "events.fanout"
	workDeliver   = "events.deliver"
	workPrune     = "events.prune"
	workChecks    = "events.checks"
	workHeartbeat = "events.heartbeat"
	cursorName    = "webhooks"
)

// Config configures the events extension.
type Config struct {
	// GiveUp is how long the controller retries posting an event to a webhook before it sets the event aside
	// as a dead letter. The default is one day.
	GiveUp time.Duration
	// Retention is how long events that could not be delivered to a webhook (dead letters) are kept. The
	// default is 30 days; a negative value keeps them forever.
	Retention time.Duration
}

type events struct {
	config Config
	host   *extension.Context
}

// New returns the extension to register with the controller.
func New(config Config) extension.Extension {
	if config.GiveUp == 0 {
		config.GiveUp = 24 * time.Hour
	}
	if config.Retention == 0 {
		config.Retention = 30 * 24 * time.Hour
	}
	e := &events{config: config}
	every := func(name string, period time.Duration, run func(context.Context, *extension.Run, string) (string, error)) extension.Reconciler {
		return extension.Reconciler{Name: name, ShardBy: extension.ShardNone, Run: run, Periodic: []extension.Periodic{{Key: periodicKey, Every: period}}}
	}
	sending := func(r extension.Reconciler) extension.Reconciler {
		r.SkipInRehearsal = true
		return r
	}
	out := extension.Extension{
		Name:       "events",
		Requires:   []string{"secrets"},
		Migrations: extension.Migrations(migrations, "events"),
		API: func(c *extension.Context) []extension.Method {
			e.host = c
			return []extension.Method{
				extension.Handle(api.EventList, extension.Options{LongPoll: true, Filtered: true, Validate: extension.Valid(validateEventList)}, listEvents),
				extension.Handle(api.WebhookList, extension.Options{}, listWebhooks),
				extension.Handle(api.WebhookAdd, extension.Options{Secret: true, Validate: extension.Valid(validateWebhook)}, addWebhook),
				extension.Handle(api.WebhookRemove, extension.Options{}, removeWebhook),
				extension.Handle(api.WebhookReplay, extension.Options{}, replayWebhook),
				extension.Handle(api.WebhookTest, extension.Options{LongPoll: true}, testWebhook),
			}
		},
		Reconcilers: []extension.Reconciler{
			sending(every(workFanOut, time.Second, fanOutEvents)), sending(every(workDeliver, 2*time.Second, e.deliverEvents)),
			every(workChecks, checkInterval, publishCheckChanges), sending(every(workHeartbeat, heartbeatInterval, sendHeartbeats)),
		},
		Catalog:   extension.Catalog{Actions: []string{api.EventList.Action, api.WebhookAdd.Action}},
		SelfCheck: checkWebhooks,
		Start:     initWebhookCursor,
	}
	if config.Retention > 0 {
		out.Reconcilers = append(out.Reconcilers, every(workPrune, time.Hour, e.pruneDeadLetters))
	}
	return out
}

// periodicKey is the work queue key that this extension's reconcilers receive on their scheduled runs.
const periodicKey = "all"

// initWebhookCursor makes webhook delivery start at the end of the event log, so that past events are not
// delivered. It does nothing if a position is already saved.
func initWebhookCursor(ctx context.Context, c *extension.Context) error {
	return c.Transact(ctx, func(tx pgx.Tx) error {
		cursor, err := extension.LoadCursor(ctx, tx, cursorName)
		if err != nil || cursor != (extension.Cursor{}) {
			return err
		}
		if cursor, err = extension.OutboxTail(ctx, tx); err != nil {
			return err
		}
		return extension.SaveCursor(ctx, tx, cursorName, cursor)
	})
}

// checkWebhooks reports dead letters, and the forges' webhooks that no commit can match.
func checkWebhooks(ctx context.Context, c *extension.Context) ([]api.Finding, error) {
	findings, err := checkDeliveries(ctx, c)
	if err != nil {
		return nil, err
	}
	forges, err := readReceivers(ctx, c.Store, `true`)
	if err != nil {
		return nil, err
	}
	if forges = slices.DeleteFunc(forges, func(to receiver) bool { return !isForge(to.Format) }); len(forges) == 0 {
		return findings, nil
	}
	watched, err := api.RepositoryList.Do(ctx, c.API, api.None{})
	if err != nil {
		return nil, err
	}
	for _, to := range forges {
		if _, missing := to.findRepository(watched.Repositories); missing != nil {
			findings = append(findings, api.Finding{
				Check: "events.webhook-repository", Severity: extension.SeverityWarning, Message: missing.Message, Fix: missing.Remedy,
			})
		}
	}
	return findings, nil
}

// checkDeliveries warns if any webhook has dead letters: undelivered events that are no longer
// retried. It also reports failed heartbeats.
func checkDeliveries(ctx context.Context, c *extension.Context) (findings []api.Finding, err error) {
	err = c.Transact(ctx, func(tx pgx.Tx) error {
		webhooks, err := readWebhooks(ctx, tx)
		if err != nil {
			return err
		}
		dead, worst := 0, ""
		for _, w := range webhooks {
			if w.Format == api.WebhookHeartbeat && w.Problem != "" {
				findings = append(findings, api.Finding{
					Check: "events.heartbeat", Severity: extension.SeverityWarning,
					Message: "the last heartbeat to " + w.URL + " failed: " + w.Problem, Fix: "mesh webhook test " + w.ID,
				})
			}
			if w.Dead > 0 {
				dead, worst = dead+w.Dead, w.ID
			}
		}
		if dead > 0 {
			findings = append(findings, api.Finding{
				Check: "events.webhook-dead-letters", Severity: extension.SeverityWarning, Count: dead,
				Message: fmt.Sprintf("%d events could not be delivered to webhooks and are no longer retried", dead),
				Fix:     "check mesh webhook ls, fix the receiver, then run mesh webhook replay " + worst,
			})
		}
		return nil
	})
	return findings, err
}
