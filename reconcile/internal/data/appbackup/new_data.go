package appbackup

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
)

const (
	workNewData     = "backups.new-data"
	newDataInterval = time.Minute
	// newDataDelay lets a launch load its data before the first backup.
	newDataDelay = time.Minute
)

// followNewData gives new data its first backup within five minutes. If the target already has backups of a module that this mesh
// has never saved, the module waits for the schedule: it may still be empty, and the operator may be about to restore it.
func followNewData(ctx context.Context, work *extension.Run, _ string) (string, error) {
	current, err := readOptionalSettings(ctx, work.Store)
	if err != nil || !current.schedulesBackups() {
		return extension.Done, err
	}
	p, err := newPlanner(ctx, work.Store, current)
	if err != nil {
		return "", err
	}
	unsaved, unlisted, err := p.findNewData(ctx)
	if err != nil || len(unsaved)+len(unlisted) == 0 {
		return extension.Done, err
	}
	return extension.Done, work.Tx(ctx, func(tx pgx.Tx) error {
		if err := lockSettings(ctx, tx); err != nil {
			return err
		}
		for _, module := range unlisted {
			err := p.startFirstScan(ctx, work.Context, tx, module)
			if _, refused := errors.AsType[*api.Error](err); err != nil && !refused { // the next check repeats a refused one
				return err
			}
		}
		return addDue(ctx, tx, unsaved, work.Clock.Now().Add(newDataDelay))
	})
}

// findNewData returns the modules with a part that no backup has tried to save, and those whose backups have yet to be listed.
func (p *planner) findNewData(ctx context.Context) (unsaved, unlisted []string, _ error) {
	counts, err := store.Value[map[string]int](ctx, p.q, "count each module's backups",
		`SELECT coalesce(jsonb_object_agg(module, jsonb_array_length(backups)), '{}') FROM mesh.backup_lists`)
	if err != nil {
		return nil, nil, err
	}
	waiting, err := store.Value[[]string](ctx, p.q, "list the modules that are due or were just scanned", `
SELECT ARRAY(SELECT module FROM mesh.due_backups UNION SELECT module FROM mesh.backup_runs
  WHERE ended_at IS NULL OR (kind = $1 AND state = $2 AND ended_at > mesh.mesh_now() - $3::interval))`, api.RunScan, api.RunFailed, firstRetryDelay)
	if err != nil {
		return nil, nil, err
	}
	attempted, err := readAttemptedParts(ctx, p.q)
	if err != nil {
		return nil, nil, err
	}
	for _, module := range p.ModulesWithData() {
		if p.lacksData(module) || p.settings.excludes(module) || slices.Contains(waiting, module) {
			continue
		}
		isNew := func(part api.BackupPart) bool { return survey.IndexOfPart(attempted[module], part) < 0 }
		count, isListed := counts[module]
		switch {
		case !slices.ContainsFunc(p.DeployedData(module), isNew):
		case !isListed:
			unlisted = append(unlisted, module)
		case count == 0, len(attempted[module]) > 0:
			unsaved = append(unsaved, module)
		}
	}
	return unsaved, unlisted, nil
}

// readAttemptedParts returns, by module, the parts that its last backup at a target was to save. That backup omits a part that does
// not exist, which must not make it due again.
func readAttemptedParts(ctx context.Context, q extension.Queryer) (map[string][]api.BackupPart, error) {
	last, err := queryRuns(ctx, q, `WHERE position IN (SELECT max(position) FROM mesh.backup_runs WHERE kind = $1 GROUP BY module)`, api.RunBackup)
	if err != nil {
		return nil, err
	}
	attempted := map[string][]api.BackupPart{}
	for _, r := range slices.DeleteFunc(last, (*run).isLocalBackup) {
		for _, s := range r.Plan {
			attempted[r.Module] = append(attempted[r.Module], s.Parts...)
		}
	}
	return attempted, nil
}

// startFirstScan creates a module's repository if it has none, and lists its backups.
func (p *planner) startFirstScan(ctx context.Context, c *extension.Context, tx pgx.Tx, module string) error {
	node, err := p.anyNode(module)
	if err != nil {
		return err
	}
	r := newRun(c, module, api.RunScan, scheduleCaller)
	r.Plan = scanSteps(node, p.settings.Rehearsal)
	return r.insert(ctx, c, tx)
}

// startSearches starts a backup of each module that has no known data, but may have written some outside volumes since its last
// report. The backup has no steps unless its scan finds any.
func (p *planner) startSearches(ctx context.Context, c *extension.Context, tx pgx.Tx, by string) (runs []api.BackupRun, _ error) {
	for _, module := range slices.Sorted(maps.Keys(p.Deployed)) {
		if p.settings.excludes(module) || !p.needsSearch(module) {
			continue
		}
		r := newRun(c, module, api.RunBackup, by)
		err := r.insertWithScan(ctx, c, tx, p)
		if api.HasCode(err, api.CodeConflict) { // another run has the module
			continue
		}
		if err != nil {
			return nil, err
		}
		runs = append(runs, r.status())
	}
	return runs, nil
}

// needsSearch reports whether a module has no known data, but a scan may find some for the target.
func (p *planner) needsSearch(module string) bool {
	_, err := p.dataToSave(module)
	return api.HasCode(err, api.CodeNotFound) && p.settings.writesToTarget() && len(p.Deployed[module]) > 0 && !ownmodules.Has(module)
}

// hasFoundNoData reports whether the run is a search whose scan has found nothing.
func (r *run) hasFoundNoData() bool {
	return len(r.Plan) == 0 && r.Saving == nil && r.Failure == "" && len(r.Notes) == 0
}

func noBackupFinding(module string) api.Finding {
	return api.Finding{
		Check: "backup.first", Severity: extension.SeverityWarning,
		Message: "the data of " + module + " has no backup yet", Fix: "mesh backup run " + module,
	}
}
