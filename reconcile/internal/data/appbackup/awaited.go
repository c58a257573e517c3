package appbackup

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/delivery"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/recovery"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/data/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/data/moduleversion"
	"github.com/mesh-control/mesh/schema"
)

// awaitedData maps modules to the kinds of data that they lack after the mesh was restored from a file. The schedule skips
// them, because backups of empty data would make the good ones expire.
//
// The restore still pauses the whole schedule, since it may start a controller of an earlier release. A controller that knows
// this record resumes the schedule.
type awaitedData map[string][]string

// awaitReplacedNode notices a further lost node, which joins the restored mesh as an empty machine.
func awaitReplacedNode(ctx context.Context, _ *extension.Context, tx pgx.Tx, report schema.Report) error {
	if recovery.HasSurvived(delivery.Pushed{Report: report}) {
		return nil
	}
	var backedUp []string // a new node is empty too, but is in no backup
	err := tx.QueryRow(ctx, `
SELECT ARRAY(SELECT module FROM mesh.backup_lists, mesh.backup_settings
  WHERE awaited IS NOT NULL AND backups->0->'parts' @> jsonb_build_array(jsonb_build_object('node', $1::text)))`, report.Node).Scan(&backedUp)
	if err != nil {
		return fmt.Errorf("list the backups of node %s: %w", report.Node, err)
	}
	if len(backedUp) == 0 {
		return nil
	}
	return awaitDataOf(ctx, tx, report.Node, backedUp)
}

// awaitDataOf records the data that modules had on a lost node. nil selects all modules.
func awaitDataOf(ctx context.Context, tx pgx.Tx, lostNode string, modules []string) error {
	p, err := newPlanner(ctx, tx, settings{})
	if err != nil {
		return err
	}
	if modules == nil {
		modules = p.ModulesWithData()
	}
	lost := awaitedData{}
	for _, module := range modules {
		for _, part := range recovery.LostWith(&p.Survey, lostNode, module) {
			lost[module] = append(lost[module], survey.DataKind(part))
		}
	}
	return store.Exec(ctx, tx, "store the modules that wait for their data", `
UPDATE mesh.backup_settings SET changed_at = mesh.mesh_now(), awaited = (
  SELECT coalesce(jsonb_object_agg(key, kinds), '{}') FROM (
    SELECT key, jsonb_agg(DISTINCT kind) AS kinds
    FROM unnest(ARRAY[awaited, $1::jsonb]) data, jsonb_each(data) module, jsonb_array_elements(module.value) kind GROUP BY key) merged)`, lost)
}

// resumeSchedule follows a restore, or a backup by which the operator has accepted the module's present data.
func (r runner) resumeSchedule(ctx context.Context, tx pgx.Tx) error {
	kinds := r.replacedKinds()
	switch {
	case r.Failure != "":
		return nil
	case r.Kind == api.RunBackup && r.By != scheduleCaller:
		kinds = []string{api.OnlyDatabase, api.OnlyFiles}
	case r.Kind != api.RunRestore || r.replacesUnusedVolume():
		return nil
	}
	return store.Exec(ctx, tx, "resume the backups of "+r.Module, `
UPDATE mesh.backup_settings SET changed_at = mesh.mesh_now(), awaited = jsonb_set(awaited, ARRAY[$1::text], (awaited -> $1::text) - $2::text[])
WHERE awaited -> $1::text ?| $2::text[]`, r.Module, kinds)
}

func (a awaitedData) includes(module string) bool { return len(a[module]) > 0 }

// checkAwaited reports the modules that wait for their data, including those that have not been deployed again.
func (p *planner) checkAwaited() (findings []api.Finding) {
	awaited, deployed := p.settings.Awaited, p.ModulesWithData()
	for _, module := range slices.Sorted(maps.Keys(awaited)) {
		inUse := len(p.Assigned[module]) > 0 || slices.Contains(deployed, module)
		if inUse && awaited.includes(module) && !p.settings.excludes(module) {
			findings = append(findings, awaited.pausedFinding(module))
		}
	}
	return findings
}

func (a awaitedData) pausedFinding(module string) api.Finding {
	return api.Finding{
		Check: "backup.paused", Severity: extension.SeverityWarning,
		Message: "scheduled backups of " + module + " wait for the data that was lost with its machine",
		Fix:     moduledata.RestoreCommand(module, a[module]) + "; or, to continue with its present data: mesh backup run " + module,
	}
}

// addLostImages makes the first restore of awaited data download the backup's images, if the registry lacks them. A file need
// not have images, and a rebuild is of the newest commit, which may not be the deployed one.
func (s *service) addLostImages(ctx context.Context, tx pgx.Tx, p *planner, r *run, record *moduleversion.Record) error {
	if !p.settings.Awaited.includes(r.Module) || r.Version.Local || (record.Gaps != "" && !record.LacksOnlyFiles) {
		return nil
	}
	download, err := s.planVersionDownload(ctx, tx, p, r, record)
	if err != nil {
		return err
	}
	r.Plan = append(download, r.Plan...)
	return nil
}
