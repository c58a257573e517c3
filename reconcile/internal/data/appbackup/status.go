package appbackup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/data/backup"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
)

// Delays after its scheduled time at which a backup counts as missed.
const (
	startGrace  = 10 * time.Minute // if an attempt has failed, and the module is idle
	finishGrace = 6 * time.Hour    // if it is in progress, or waits for other runs
)

func showStatus(ctx context.Context, c *extension.MethodContext, _ api.None) (api.BackupStatus, error) {
	out := api.BackupStatus{Modules: []api.ModuleBackups{}}
	running, err := queryRuns(ctx, c.Tx, `WHERE state = $1`, api.RunRunning)
	if err != nil {
		return out, err
	}
	for _, r := range running {
		out.Running = append(out.Running, r.status())
	}
	current, err := readSettings(ctx, c.Tx)
	if errors.Is(err, errNoTarget) {
		p, err := newPlannerWithoutTarget(ctx, c.Tx)
		if err != nil {
			return out, err
		}
		out.Unprotected = p.listUnprotected()
		out.Policy.Exclude = p.settings.Policy.Exclude
		return out, nil
	}
	if err != nil {
		return out, err
	}
	out.LocalTo = current.LocalTo
	out.ReplacedBy = current.ReplacedBy
	out.Rehearsal = current.Rehearsal
	if out.Location, out.Policy = current.Location, current.Policy; current.schedulesBackups() {
		out.Next = *current.Next
	}
	p, err := newPlanner(ctx, c.Tx, current)
	if err != nil {
		return out, err
	}
	out.Modules, err = p.summarise(ctx, api.RunBackup, api.RunRestore, api.RunMove)
	return out, err
}

// summarise returns the modules that have data or backups, sorted, each with its last run of the given kinds.
func (p *planner) summarise(ctx context.Context, kinds ...string) ([]api.ModuleBackups, error) {
	byModule := map[string]api.ModuleBackups{}
	for _, module := range append(p.ModulesWithData(), api.MeshBackups) {
		byModule[module] = api.ModuleBackups{Module: module, Scheduled: module == api.MeshBackups || !p.settings.excludes(module)}
	}
	rows, err := p.q.Query(ctx, `
SELECT module, jsonb_array_length(backups), (backups->0->>'time')::timestamptz FROM mesh.backup_lists WHERE backups <> '[]'`)
	if err != nil {
		return nil, fmt.Errorf("count the backups: %w", err)
	}
	var listed api.ModuleBackups
	_, err = pgx.ForEachRow(rows, []any{&listed.Module, &listed.Count, &listed.Newest}, func() error {
		listed.Scheduled = byModule[listed.Module].Scheduled
		byModule[listed.Module] = listed
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("count the backups: %w", err)
	}
	if err := addLastTrials(ctx, p.q, byModule); err != nil {
		return nil, err
	}
	last, err := queryRuns(ctx, p.q, `
WHERE position IN (SELECT max(position) FROM mesh.backup_runs WHERE kind = ANY($1) AND NOT progress ? 'gaveWay' GROUP BY module)`, kinds)
	if err != nil {
		return nil, err
	}
	stopped, err := inventory.Stopped(ctx, p.q)
	if err != nil {
		return nil, err
	}
	for _, r := range last {
		if !slices.Contains(stopped, r.Module) {
			r.Message = strings.TrimSuffix(strings.TrimSuffix(r.Message, r.Advice), "; ")
		}
		if m, ok := byModule[r.Module]; ok {
			m.LastRun = new(r.status())
			byModule[r.Module] = m
		}
	}
	var sorted []api.ModuleBackups
	for _, module := range slices.Sorted(maps.Keys(byModule)) {
		sorted = append(sorted, byModule[module])
	}
	return sorted, nil
}

func selfCheck(ctx context.Context, c *extension.Context) ([]api.Finding, error) {
	findings, err := checkBackups(ctx, c)
	if err != nil {
		return nil, err
	}
	unrecovered, err := checkRecovery(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	unsaved, err := checkUnsavedFiles(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	findings = slices.Concat(findings, unrecovered, unsaved)
	incomplete, incompleteErr := moduledata.ReadIncomplete(ctx, c.Store)
	holds, err := moduledata.Holds(ctx, c.Store)
	conflicts, conflictsErr := moduledata.ReadConflicts(ctx, c.Store)
	if err := errors.Join(incompleteErr, conflictsErr, err); err != nil {
		return nil, err
	}
	for _, module := range slices.Sorted(maps.Keys(incomplete)) {
		refusal := incomplete.Refusal(module)
		refusal.Remedy, err = adviseOnIncomplete(ctx, c.Store, module, incomplete[module])
		if err != nil {
			return nil, err
		}
		if holds[module].Run == "" {
			findings = append(findings, api.Finding{Check: "backup.incomplete", Severity: extension.SeverityError, Message: refusal.Message, Fix: refusal.Remedy})
		}
	}
	for _, conflict := range conflicts {
		findings = append(findings, api.Finding{
			Check: "backup.ahead", Event: "backup.ahead", Severity: extension.SeverityError, Message: conflict.String(), Fix: conflict.Remedy(),
		})
	}
	superseded, err := checkSupersededVolumes(ctx, c.Store, func(module string) bool { return len(incomplete[module]) > 0 || conflicts.Of(module) != nil })
	return append(findings, superseded...), err
}

// checkBackups reports failed and missed backups, and a target that the present recovery key cannot open.
func checkBackups(ctx context.Context, c *extension.Context) (findings []api.Finding, err error) {
	current, err := readSettings(ctx, c.Store)
	if errors.Is(err, errNoTarget) {
		p, err := newPlannerWithoutTarget(ctx, c.Store)
		if err != nil {
			return nil, err
		}
		failed, err := p.checkFailedPoints(ctx)
		if err != nil {
			return nil, err
		}
		return slices.Concat(p.checkUnprotected(), p.checkHosts(), failed), nil
	}
	if err != nil {
		return nil, err
	}
	if current.Rehearsal { // production answers for the backups
		return nil, nil
	}
	if current.ReplacedBy != nil {
		return checkReplaced(ctx, c.Store, current)
	}
	warn := func(check, message, fix string) {
		findings = append(findings, api.Finding{Check: check, Severity: extension.SeverityWarning, Message: message, Fix: fix})
	}
	recipient, err := backup.Recipient(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	if recipient != current.Recipient {
		warn("backup.key", "backups at the target still need the previous recovery key",
			"choose an empty target for the new key: mesh backup target DIRECTORY|S3_URL --key-file recovery.key")
	}
	if current.Next == nil && current.Policy.Schedule != "" {
		warn("backup.paused", "scheduled backups are paused since the mesh was recovered",
			fmt.Sprintf("restore only the data of nodes that were lost, then run mesh backup schedule '%s'", current.Policy.Schedule))
	}
	p, err := newPlanner(ctx, c.Store, current)
	if err != nil {
		return nil, err
	}
	uncovered, err := p.checkCoverage(ctx)
	if err != nil {
		return nil, err
	}
	emptied, err := checkEmptied(ctx, c.Store, p.scheduledModules())
	if err != nil {
		return nil, err
	}
	findings = slices.Concat(findings, checkLocalTarget(current), p.checkHosts(), uncovered, emptied)
	missed, err := readMissed(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	modules, err := p.summarise(ctx, api.RunBackup)
	if err != nil {
		return nil, err
	}
	for _, m := range modules {
		findings = append(findings, p.checkTrial(m)...)
		switch due := missedTime(current, missed[m.Module], c.Clock.Now()); {
		case !m.Scheduled:
		case m.LastRun != nil && m.LastRun.State == api.RunFailed:
			findings = append(findings, failedBackupFinding(*m.LastRun))
		case due != nil:
			warn("backup.missed", fmt.Sprintf("%s has missed the backup that was due at %s", displayName(m.Module), due.UTC().Format(time.RFC3339)),
				"mesh backup status; mesh backup run "+m.Module)
		case m.Module != api.MeshBackups && m.Count == 0:
			findings = append(findings, noBackupFinding(m.Module))
		case m.Module == api.MeshBackups && m.LastRun != nil && m.LastRun.Message != "":
			warn("backup.uncovered", "the last backup of the mesh is incomplete: "+m.LastRun.Message, "then run mesh backup run "+m.Module)
		}
	}
	return findings, nil
}

// checkFailedPoints reports the modules whose last backup has failed, in a mesh without a target.
func (p *planner) checkFailedPoints(ctx context.Context) (findings []api.Finding, _ error) {
	modules, err := p.summarise(ctx, api.RunBackup)
	if err != nil {
		return nil, err
	}
	scheduled := p.scheduledModules()
	for _, m := range modules {
		if slices.Contains(scheduled, m.Module) && m.LastRun != nil && m.LastRun.State == api.RunFailed {
			findings = append(findings, failedBackupFinding(*m.LastRun))
		}
	}
	return findings, nil
}

func failedBackupFinding(run api.BackupRun) api.Finding {
	return api.Finding{
		Check: "backup.failed", Event: "backup.failed", Severity: extension.SeverityWarning,
		Message: fmt.Sprintf("the last backup of %s failed: %s", displayName(run.Module), run.Message), Fix: "mesh backup run " + run.Module,
	}
}

// checkCoverage reports data that is still there, but that its module's newest backup lacks.
func (p *planner) checkCoverage(ctx context.Context) (findings []api.Finding, err error) {
	newest, err := store.Value[map[string]api.DataBackup](ctx, p.q, "read each module's newest backup",
		`SELECT coalesce(jsonb_object_agg(module, backups->0), '{}') FROM mesh.backup_lists WHERE backups <> '[]'`)
	if err != nil {
		return nil, err
	}
	if findings, err = p.checkVersionsComplete(ctx); err != nil {
		return nil, err
	}
	findings = append(findings, p.checkDirectoryShared(newest)...)
	for _, module := range slices.Sorted(maps.Keys(newest)) {
		if uncovered := p.UncoveredData(module, newest[module]); len(uncovered) > 0 && len(p.Deployed[module]) > 0 && !p.settings.excludes(module) {
			findings = append(findings, api.Finding{
				Check: "backup.uncovered", Severity: extension.SeverityWarning,
				Message: fmt.Sprintf("the backups of %s no longer include %s", module, survey.DescribeWithNodes(uncovered)),
				Fix:     "see what changed with mesh history " + module + "; delete a volume that is not needed with mesh volume rm",
			})
		}
	}
	return findings, nil
}

// missedTime returns the first scheduled time for which a module has no backup in time, or nil. overdue is its entry of [readMissed].
func missedTime(current settings, overdue, now time.Time) *time.Time {
	if !overdue.IsZero() {
		return &overdue
	}
	if current.Next != nil && now.Sub(*current.Next) >= startGrace { // the schedule itself is stuck
		return current.Next
	}
	return nil
}
