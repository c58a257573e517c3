package appbackup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/databasetool"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/schema"
)

const workTrials = "backups.trials"

// dueTrialsSQL selects the idle modules whose trial is due, starting with the one that has waited longest. It selects none while
// a trial runs, so that trials never occupy a node's workers.
const dueTrialsSQL = `
SELECT ARRAY(SELECT l.module FROM mesh.backup_lists l
  LEFT JOIN LATERAL (SELECT state, started_at FROM mesh.backup_runs WHERE module = l.module AND kind = $1 ORDER BY position DESC LIMIT 1) last ON true
  WHERE l.backups <> '[]' AND EXISTS (SELECT FROM mesh.backup_settings WHERE next_at IS NOT NULL)
    AND NOT EXISTS (SELECT FROM mesh.backup_runs WHERE ended_at IS NULL AND (module = l.module OR kind IN ($1, $3)))
    AND mesh.mesh_now() >= CASE
      WHEN last.state = $2 THEN last.started_at + interval '7 days'
      WHEN last.state IS NOT NULL THEN last.started_at + interval '20 hours'
      ELSE (SELECT min(started_at) FROM mesh.backup_runs WHERE module = l.module) + interval '1 hour' END
  ORDER BY last.started_at NULLS FIRST, l.module)`

// startDueTrial starts one scheduled trial.
func startDueTrial(ctx context.Context, work *extension.Run, _ string) (string, error) {
	return extension.Done, work.Tx(ctx, func(tx pgx.Tx) error {
		if err := lockSettings(ctx, tx); err != nil {
			return err
		}
		var due []string
		if err := tx.QueryRow(ctx, dueTrialsSQL, api.RunTrial, api.RunSucceeded, api.RunTarget).Scan(&due); err != nil {
			return fmt.Errorf("list the modules whose trial restore is due: %w", err)
		}
		if len(due) == 0 {
			return nil
		}
		current, err := readSettings(ctx, tx)
		if err != nil {
			return err
		}
		if !current.writesToTarget() { // the other mesh tries the backups, and expires those in this one's lists
			return nil
		}
		p, err := newPlanner(ctx, tx, current)
		if err != nil {
			return err
		}
		busy, err := readBusyNodes(ctx, tx, p, work.Clock.Now())
		if err != nil {
			return err
		}
		scheduled := p.scheduledModules()
		for _, module := range due {
			if _, removing := p.Removals[module]; removing || !slices.Contains(scheduled, module) {
				continue
			}
			r := newRun(work.Context, module, api.RunTrial, scheduleCaller)
			if err := p.planTrial(ctx, r); err != nil {
				return err
			}
			if busy.reserve(r.Plan) {
				return r.insert(ctx, work.Context, tx)
			}
		}
		return nil
	})
}

func validateTrial(in api.ModuleRef) error { return validateSubject(in.Module) }

func requestTrial(ctx context.Context, c *extension.MethodContext, in api.ModuleRef) (api.BackupRun, error) {
	p, err := lockAndPlan(ctx, c)
	if err != nil {
		return api.BackupRun{}, err
	}
	r := newRun(c.Context, in.Module, api.RunTrial, c.Caller.Name)
	if err := p.planTrial(ctx, r); err != nil {
		return api.BackupRun{}, err
	}
	return r.status(), r.insert(ctx, c.Context, c.Tx)
}

func (p *planner) planTrial(ctx context.Context, r *run) error {
	module := r.Module
	backups, err := readBackups(ctx, p.q, module)
	if err != nil {
		return err
	}
	if len(backups) == 0 {
		return &api.Error{Code: api.CodeNotFound, Message: module + " has no backup", Remedy: "mesh backup run " + module}
	}
	r.Backup = backups[0].ID
	switch doubt := backups[0].Inconsistency(); { // no check can rule it out
	case doubt == "":
	case p.settings.pauseSeconds(module) == 0:
		r.Notes = []string{doubt}
	default:
		r.Trial.Skipped = []string{doubt}
	}
	if module == api.MeshBackups {
		r.Trial.Failed = p.missingMeshParts(backups[0])
	}
	var transfers []transfer
	for _, part := range backups[0].Parts {
		t, err := p.placeTrial(module, part)
		if refusal, refused := errors.AsType[*api.Error](err); refused {
			r.Trial.Skipped = append(r.Trial.Skipped, part.String()+": "+describeRefusal(refusal))
			continue
		}
		if err != nil {
			return err
		}
		transfers = append(transfers, t)
	}
	r.Plan = stepPerNode(command.RestoreTrial, transfers)
	for i, s := range r.Plan {
		r.Plan[i].Undo = []step{{Action: s.Action, Node: s.Node, Optional: true}}
	}
	return nil
}

// placeTrial chooses the node that tries a part. It is one that has the module's data, so a trial discloses nothing.
func (p *planner) placeTrial(module string, part api.BackupPart) (transfer, error) {
	t := transfer{part, part.Node}
	if part.Kind == api.PartMesh {
		node, err := p.anyNode(module)
		if err != nil {
			return t, err
		}
		return transfer{part, node}, p.CheckNodes(node)
	}
	if survey.IsFile(part) {
		if assigned := p.Assigned[module]; len(assigned) > 0 && !slices.Contains(assigned, part.Node) {
			t.node = assigned[0]
		}
		return t, p.CheckNodes(t.node)
	}
	current := p.WithProvision(p.Databases(module), p.ProvisionOf(part.Provider, part.Node))
	if len(current) == 0 {
		return t, failure(module + " no longer has a server to load it into")
	}
	database := current[max(0, survey.IndexOfPart(current, part))]
	t.Name, t.Provider, t.node = database.Name, database.Provider, database.Node
	lacksTry := func(r schema.Resource) bool {
		return r.Env[databasetool.Variable] != "" && r.Env[databasetool.TryVariable] == ""
	}
	if slices.ContainsFunc(p.ManifestOn(t.Provider, t.node).Resources, lacksTry) {
		return t, failure(fmt.Sprintf("this version of %s cannot try a dump; upgrade it with mesh deploy %[1]s", t.Provider))
	}
	return t, p.CheckNodes(t.node)
}

// concludeTrial sets the state and message. A step that has failed as a whole, as on a lost node, has not judged the backup.
func (r *run) concludeTrial() {
	problems := without(slices.Concat(r.Trial.Failed, r.Trial.Skipped, []string{r.Failure}), []string{""})
	if r.State = api.RunSucceeded; len(problems) > 0 {
		r.State = api.RunFailed
	}
	r.Message = store.SanitizeText(strings.Join(append(problems, r.Notes...), "; "))
}

// endTrials ends a module's trial, or with "" all trials, because no other work should wait for one. A host that gets the
// module's next command interrupts its part; any other finishes it.
func endTrials(ctx context.Context, c *extension.Context, tx pgx.Tx, module string) error {
	trials, err := queryRuns(ctx, tx, `WHERE ended_at IS NULL AND kind = $1 AND $2 IN ('', module) FOR UPDATE`, api.RunTrial, module)
	if err != nil {
		return err
	}
	for _, r := range trials {
		for i, s := range r.Plan {
			if s.State == api.StepRunning {
				if err := c.Commands.Cancel(ctx, tx, s.Command); err != nil {
					return err
				}
			}
			if s.isOpen() {
				r.Plan[i].State = api.StepSkipped
			}
		}
		r.Failure = "another backup task interrupted it"
		r.concludeTrial()
		if err := errors.Join(r.save(ctx, tx), c.Events.Publish(ctx, tx, r.outcomeEvent())); err != nil {
			return err
		}
	}
	return nil
}

// addLastTrials sets each module's last trial that has ended. A skipped one does not hide an earlier failure.
func addLastTrials(ctx context.Context, q extension.Queryer, byModule map[string]api.ModuleBackups) error {
	trials, err := queryRuns(ctx, q, `
WHERE position IN (SELECT max(position) FROM mesh.backup_runs WHERE kind = $1 AND ended_at IS NOT NULL
  GROUP BY module, state, progress->'trial'->'failed' IS NULL) ORDER BY position`, api.RunTrial)
	if err != nil {
		return err
	}
	for _, r := range trials {
		m, listed := byModule[r.Module]
		trial := r.status()
		hidesFailure := trial.Skipped && m.LastTrial != nil && m.LastTrial.State == api.RunFailed
		if listed && !hidesFailure {
			m.LastTrial = &trial
			byModule[r.Module] = m
		}
	}
	return nil
}

// checkTrial reports a trial that has failed or was skipped.
func (p *planner) checkTrial(m api.ModuleBackups) []api.Finding {
	trial := m.LastTrial
	hasData := m.Module == api.MeshBackups || len(p.DeployedData(m.Module)) > 0
	if trial == nil || trial.State != api.RunFailed || !hasData {
		return nil
	}
	subject := fmt.Sprintf("the trial restore of backup %s of %s", trial.Backup, displayName(m.Module))
	if trial.Skipped {
		return []api.Finding{{
			Check: "backup.untried", Event: "backup.skipped", Severity: extension.SeverityWarning,
			Message: subject + " was skipped: " + trial.Message, Fix: "mesh backup trial " + m.Module,
		}}
	}
	return []api.Finding{{
		Check: "backup.unrestorable", Event: "backup.failed", Severity: extension.SeverityWarning, Message: subject + " failed: " + trial.Message,
		Fix: fmt.Sprintf("repair the data or the target; mesh backup run %s; mesh backup trial %[1]s", m.Module),
	}}
}
