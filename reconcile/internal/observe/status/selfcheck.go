package status

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/schema"
)

// checkModules reports the modules that should serve and do not, and those with failing replicas.
func (s *statusService) checkModules(ctx context.Context, c *extension.Context) ([]api.Finding, error) {
	snap, err := s.loadHealth(ctx, c, delivery.NodeFilter{})
	if err != nil {
		return nil, err
	}
	backups, err := store.Value[map[string]time.Time](ctx, c.Store, "read the time of each module's newest backup", `
SELECT coalesce(jsonb_object_agg(module, backups->0->'time'), '{}') FROM mesh.backup_lists WHERE backups <> '[]'`)
	if err != nil {
		return nil, err
	}
	var findings []api.Finding
	for _, module := range snap.modules {
		summary := snap.summarize(module)
		finding := api.Finding{Message: fmt.Sprintf("%s is %s: %s", module.Module, summary.State, verdict(summary).Explanation()), Fix: summary.Next}
		if replicaFailure(summary) != "" {
			finding.Event = "module.failing"
		}
		switch {
		case isDown(summary):
			finding.Check, finding.Severity = "module.down", extension.SeverityError
			if at, found := backups[module.Module]; found {
				finding.Message += "; its newest backup is " + formatAge(c.Clock.Now().Sub(at)) + " old"
				finding.Fix += "; " + restoreAdvice(summary)
			}
		case replicaFailure(summary) != "":
			finding.Check, finding.Severity = "module.degraded", extension.SeverityWarning
		default:
			continue
		}
		findings = append(findings, finding)
	}
	return findings, nil
}

// restoreAdvice states its condition, because a restore replaces the data that a returning node would still have.
func restoreAdvice(m api.ModuleSummary) string {
	command := "mesh backup restore " + m.Module
	if replicaFailure(m) == schema.FaultNodeLost {
		return "if " + m.Problem.Node + " is lost permanently: " + command + " --to NODE"
	}
	return "if its data is damaged: " + command
}

// formatAge formats a duration in hours and minutes.
func formatAge(age time.Duration) string {
	return strings.TrimSuffix(max(age.Round(time.Minute), time.Minute).String(), "0s")
}
