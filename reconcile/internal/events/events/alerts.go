package events

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// remindAfter is how long a repeated failure stays unreported. It is less than a day, so that a nightly task reports
// each failure.
const remindAfter = 20 * time.Hour

// alertAction is the meaning of an event for a webhook that receives alerts.
type alertAction int

const (
	alertNever  alertAction = iota
	alertAlways             // always sent; it ends the problem, if it has one
	alertStart              // a problem has started: always sent
	alertRepeat             // an attempt has failed: sent unless it repeats the problem's last message
	alertEnd                // a problem has ended: sent if the problem was reported
)

// alert relates an event to a problem of its subject.
type alert struct {
	action  alertAction
	problem string
	variant string // a failure with another variant is no repeat
}

// classify decides what an event means to the people who operate the mesh. A cause often has several events, of which
// it selects one: a crash loop, for example, also publishes node.failing and resource.repaired.
func classify(event api.Event) alert {
	data := eventFields(event.Data)
	switch event.Type {
	case "release.failed", "release.rolled-back":
		if data["cancelledBy"] == "" {
			return alert{alertStart, "release", ""}
		}
	case "release.held":
		return alert{alertRepeat, "release", data["reason"]}
	case "release.succeeded":
		if data["kind"] == api.ReleaseDeploy || data["kind"] == api.ReleaseRollback {
			return alert{alertAlways, "release", ""}
		}
		return alert{alertEnd, "release", ""}
	case "rollout.paused", "node.cloned", "gpu.withdrawn", "backup.ahead", "backup.superseded":
		return alert{action: alertAlways}
	case "build.failed":
		return alert{alertRepeat, "build", data["commit"]}
	case "build.published", "build.recovered":
		return alert{alertEnd, "build", ""}
	case "module.failing":
		// node.silent stands for all of a node's modules. A failure that outlasts its release is published again.
		if data["reason"] == schema.FaultNodeLost || data["release"] != "" {
			return alert{}
		}
		if data["previous"] != "" {
			return alert{alertRepeat, "replicas", ""}
		}
		return alert{alertStart, "replicas", ""}
	case "module.recovered":
		return alert{alertEnd, "replicas", ""}
	case "node.silent":
		return alert{alertStart, "heartbeat", ""}
	case "node.heard":
		return alert{alertEnd, "heartbeat", ""}
	case "disk.low":
		return alert{alertStart, "disk", event.Type}
	case "disk.full":
		return alert{alertRepeat, "disk", event.Type}
	case "disk.recovered":
		return alert{alertEnd, "disk", ""}
	case "backup.failed", "backup.skipped":
		if data["kind"] == api.RunRestore || data["kind"] == api.RunMove { // even a cancelled one can leave the module stopped
			return alert{alertStart, "data " + data["kind"], ""}
		}
		if data["cancelledBy"] == "" {
			return alert{alertRepeat, "data " + data["kind"], event.Type}
		}
	case "backup.succeeded":
		if data["kind"] == "recovery" {
			return alert{alertAlways, "data " + data["kind"], ""}
		}
		return alert{alertEnd, "data " + data["kind"], ""}
	case "job.failed":
		// A release reports its own job, and an operator sees the run that they start or cancel.
		if data["trigger"] == api.TriggerSchedule && data["state"] != api.JobCancelled {
			return alert{alertRepeat, "job " + data["job"], ""}
		}
	case "job.succeeded":
		return alert{alertEnd, "job " + data["job"], ""}
	case "certificate.failed":
		return alert{alertRepeat, "order", ""}
	case "certificate.issued":
		return alert{alertEnd, "order", ""}
	case "check.failing":
		return alert{alertStart, "findings", ""}
	case "check.recovered":
		return alert{alertEnd, "findings", ""}
	}
	return alert{}
}

// recordAlert applies an event to a webhook's open problems, and reports whether the webhook must receive it.
func recordAlert(ctx context.Context, tx pgx.Tx, webhook string, event api.Event) (bool, error) {
	a := classify(event)
	if a.problem == "" {
		return a.action == alertAlways, nil
	}
	statement, args := `DELETE FROM mesh.webhook_problems WHERE webhook = $1 AND problem = $2`, []any{webhook, event.Subject + " " + a.problem}
	if a.action == alertStart || a.action == alertRepeat {
		statement, args = `
INSERT INTO mesh.webhook_problems AS p (webhook, problem, variant, sent) VALUES ($1, $2, $3, $4)
ON CONFLICT (webhook, problem) DO UPDATE SET variant = $3, sent = $4 WHERE $5 OR p.variant <> $3 OR p.sent <= $6`,
			append(args, a.variant, event.At, a.action == alertStart, event.At.Add(-remindAfter))
	}
	changed, err := tx.Exec(ctx, statement, args...)
	if err != nil {
		return false, fmt.Errorf("update the open problems of webhook %s: %w", webhook, err)
	}
	return a.action == alertAlways || changed.RowsAffected() > 0, nil
}
