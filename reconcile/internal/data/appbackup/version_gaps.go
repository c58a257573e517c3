package appbackup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// noteGaps reports what the run's backup lacks of the module's version.
func (r *run) noteGaps(gaps ...string) {
	r.note(gaps...)
	r.Version.Gaps = append(r.Version.Gaps, gaps...)
}

// recordGaps marks the version of a backup that has just been recorded, if it lacks something. While it does, the earlier
// complete backups do not expire.
func (r runner) recordGaps(ctx context.Context, tx pgx.Tx, earlier []api.DataBackup, reported []string) error {
	record, err := r.readVersion(ctx, tx, r.Module, r.ID)
	if err != nil {
		return err
	}
	if record == nil {
		return nil
	}
	r.noteGaps(reported...)
	for _, node := range slices.Sorted(maps.Keys(record.Replicas)) {
		for name, secret := range record.Replicas[node].Secrets {
			if len(secret.Escrowed) == 0 && len(r.Version.Gaps) == 0 && r.Kind == api.RunBackup {
				r.noteGaps(fmt.Sprintf("secret %s can be restored only on %s, whose host is unreachable or outdated", name, node))
			}
		}
	}
	gaps := slices.Clone(r.Version.Gaps)
	if r.FileGap != "" {
		gaps = append(gaps, r.FileGap)
	}
	if len(gaps) == 0 {
		return nil
	}
	summaries, err := readSummaries(ctx, tx, r.Module)
	if err != nil {
		return err
	}
	r.Version.KeepsEarlier = slices.ContainsFunc(earlier, func(b api.DataBackup) bool { return summaries[b.ID] != nil && summaries[b.ID].Gaps == "" })
	record.Gaps = store.SanitizeText(strings.Join(gaps, "; "))
	record.LacksOnlyFiles = len(r.Version.Gaps) == 0
	return r.storeVersion(ctx, tx, r.ID, record)
}

// checkVersionsComplete reports the deployed modules whose newest backup lacks a part of the version.
func (p *planner) checkVersionsComplete(ctx context.Context) (findings []api.Finding, _ error) {
	gaps, err := store.Value[map[string]string](ctx, p.q, "list the backups with an incomplete version", `
SELECT jsonb_object_agg(module, summary->'gaps') FROM mesh.backup_versions JOIN mesh.backup_lists USING (module)
WHERE id = backups->0->>'id' AND summary ? 'gaps'`)
	if err != nil {
		return nil, err
	}
	for _, module := range slices.Sorted(maps.Keys(gaps)) {
		if len(p.Deployed[module]) > 0 {
			findings = append(findings, api.Finding{
				Check: "backup.uncovered", Severity: extension.SeverityWarning,
				Message: "the last backup of " + module + " is incomplete: " + gaps[module], Fix: "remove the cause, then run mesh backup run " + module,
			})
		}
	}
	return findings, nil
}
