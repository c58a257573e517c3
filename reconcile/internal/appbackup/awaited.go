package appbackup

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// awaitedData maps modules to the kinds of data that they lack after the mesh was restored from a file. The schedule skips
// them, because backups of empty data would make the good ones expire.
//
// The restore still pauses the whole schedule, since it may start a controller of an earlier release. A controller that knows
// this record resumes the schedule.
type awaitedData map[string][]string

func awaitDataOf(ctx context.Context, tx pgx.Tx, lostNode string) error {
	current, err := readOptionalSettings(ctx, tx)
	if err != nil {
		return err
	}
	p, err := newPlanner(ctx, tx, current)
	if err != nil {
		return err
	}
	awaited := awaitedData{}
	maps.Copy(awaited, current.Awaited)
	loss := recoveryState{Nodes: map[string]*recoveredNode{lostNode: {Lost: true}}}
	for _, module := range p.modulesWithData() {
		for _, part := range loss.lostParts(p, p.ownedData(module)) {
			awaited[module] = append(awaited[module], dataKind(part))
		}
	}
	return awaited.save(ctx, tx)
}

func (a awaitedData) save(ctx context.Context, tx pgx.Tx) error {
	if _, err := tx.Exec(ctx, `UPDATE mesh.backup_settings SET awaited = $1, changed_at = mesh.mesh_now()`, a); err != nil {
		return fmt.Errorf("store the modules that wait for their data: %w", err)
	}
	return nil
}

// resumeSchedule follows a restore that has not been undone.
func (r runner) resumeSchedule(ctx context.Context, tx pgx.Tx) error {
	if r.Kind != api.RunRestore || r.Failure != "" || r.replacesUnusedVolume() {
		return nil
	}
	_, err := tx.Exec(ctx, `
UPDATE mesh.backup_settings SET changed_at = mesh.mesh_now(), awaited = jsonb_set(awaited, ARRAY[$1::text], (awaited -> $1::text) - $2::text[])
WHERE awaited -> $1::text ?| $2::text[]`, r.Module, r.replacedKinds())
	if err != nil {
		return fmt.Errorf("resume the backups of %s: %w", r.Module, err)
	}
	return nil
}

func (a awaitedData) includes(module string) bool { return len(a[module]) > 0 }

func (a awaitedData) modules() []string {
	return slices.DeleteFunc(slices.Collect(maps.Keys(a)), func(module string) bool { return !a.includes(module) })
}

func pausedFinding(module, schedule string) api.Finding {
	return api.Finding{
		Check: "backup.paused", Severity: extension.SeverityWarning,
		Message: "scheduled backups of " + module + " wait for the data that was lost with the first machine",
		Fix:     fmt.Sprintf("mesh backup restore %s; or, to back up every module as it is: mesh backup schedule '%s'", module, schedule),
	}
}
