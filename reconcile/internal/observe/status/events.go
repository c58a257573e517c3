package status

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/schema"
)

// healthInterval is how often the modules' health is compared with their last events. It equals the hosts' report interval.
const healthInterval = 15 * time.Second

// publishHealthChanges publishes an event for each module whose replicas have started to fail, fail for another reason, or
// have recovered. Releases and jobs publish their own failures.
func (s *statusService) publishHealthChanges(ctx context.Context, run *extension.Run, _ string) (string, error) {
	suspects, err := suspectModules(ctx, run.Context)
	if err != nil || len(suspects) == 0 {
		return extension.Done, err
	}
	snap, err := s.loadHealth(ctx, run.Context, delivery.NodeFilter{Modules: suspects})
	if err != nil {
		return "", err
	}
	nodesCaughtUp := run.Clock.Now().Sub(s.started) >= api.SilentAfter // after controller downtime, every node looks lost
	return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error {
		var before map[string]string
		if err := tx.QueryRow(ctx, `SELECT coalesce(jsonb_object_agg(module, reason), '{}') FROM mesh.failing_modules`).Scan(&before); err != nil {
			return fmt.Errorf("list failing modules: %w", err)
		}
		incomplete, err := moduledata.ReadIncomplete(ctx, tx)
		if err != nil {
			return err
		}
		var events []extension.Event
		after := map[string]string{}
		for _, module := range snap.modules {
			summary, name := snap.summarize(module), module.Module
			reason := replicaFailure(summary)
			isInterim := summary.Health == api.HealthProgressing || len(incomplete[name]) > 0 // a module is stopped until it has its data
			undecided := (reason == schema.FaultNodeLost && !nodesCaughtUp) || (reason == "" && isInterim)
			if undecided {
				reason = before[name]
			} else if reason != "" && mayEndWithRelease(summary, before[name], run.Clock.Now()) {
				reason += duringRelease
			}
			if reason != "" {
				after[name] = reason
			}
			if reason != before[name] {
				events = append(events, healthEvent(summary, reason, before[name]))
			}
		}
		if len(events) == 0 && len(after) == len(before) {
			return nil
		}
		_, err = tx.Exec(ctx, `
WITH recovered AS (DELETE FROM mesh.failing_modules WHERE NOT $1::jsonb ? module)
INSERT INTO mesh.failing_modules SELECT key, value FROM jsonb_each_text($1::jsonb) ON CONFLICT (module) DO UPDATE SET reason = excluded.reason`, after)
		if err != nil {
			return fmt.Errorf("store failing modules: %w", err)
		}
		return run.Events.Publish(ctx, tx, events...)
	})
}

// replicaFailure returns the reason for which a module's replicas fail, or "".
func replicaFailure(m api.ModuleSummary) string {
	if m.Problem == nil || m.Problem.Stage != api.StageReplicas {
		return ""
	}
	return m.Problem.Fault.Reason
}

// duringRelease marks the stored reason of a failure that a release may have caused and may still undo. If the failure
// lasts, its reason thus changes, and it is published again.
const duringRelease = " during a release"

func mayEndWithRelease(m api.ModuleSummary, previous string, now time.Time) bool {
	const longRelease = 10 * time.Minute
	isNew := previous == "" || strings.HasSuffix(previous, duringRelease)
	return isNew && isReleasing(m) && m.Release.State != api.ReleaseQueued && now.Sub(m.Release.Created) < longRelease
}

func healthEvent(m api.ModuleSummary, reason, previous string) extension.Event {
	health := verdict(m)
	subject, data := extension.Resource{Type: "module", ID: health.Module}, map[string]string{"state": health.State}
	if reason == "" {
		if m.Replicas.Stopped { // the verdict may name a failed build instead
			data["state"] = api.ModuleStopped
		}
		return extension.Event{Type: "module.recovered", Subject: subject, Data: data}
	}
	reason, releasing := strings.CutSuffix(reason, duringRelease)
	if releasing {
		data["release"] = m.Release.Name()
	}
	data["reason"], data["node"], data["message"], data["next"] = reason, health.Problem.Node, health.Explanation(), health.Next
	if previous != "" && !strings.HasSuffix(previous, duringRelease) {
		data["previous"] = previous
	}
	return extension.Event{Type: "module.failing", Subject: subject, Data: data}
}
