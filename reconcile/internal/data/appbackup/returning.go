package appbackup

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/datageneration"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/datagate"
	"github.com/mesh-control/mesh/schema"
)

// promptly is how soon after a push a node must have seen it to count as having been reachable.
const promptly = 15 * time.Second

// answerLifetime is how long an answer waits for a host that has lost the broker again.
const answerLifetime = 5 * time.Minute

// handleReturn follows up the data that has moved off a node, and answers a host that waits after a boot.
func handleReturn(ctx context.Context, c *extension.Context, tx pgx.Tx, report schema.Report) error {
	if err := followClusterVacancies(ctx, c, tx, report); err != nil {
		return err
	}
	vacancies, err := moduledata.Vacancies(ctx, tx, report.Node)
	if err != nil {
		return err
	}
	answer := datagate.Answer{Question: datagate.StatusOf(report).Question}
	for _, v := range vacancies {
		unaware, err := followVacancy(ctx, c, tx, v, report)
		if err != nil {
			return err
		}
		answer.Superseded = answer.Superseded || unaware
	}
	if answer.Question == "" {
		return nil
	}
	outdated, err := hasOlderCopy(ctx, tx, report.Node)
	if err != nil {
		return err
	}
	answer.Superseded = answer.Superseded || outdated
	now := c.Clock.Now()
	_, err = c.Commands.Enqueue(ctx, tx, extension.Command{
		Node: report.Node, Kind: datagate.Confirm.Name, Payload: answer, By: "extension data-backups", NotAfter: now.Add(answerLifetime),
		Key: fmt.Sprintf("confirm %.64q %t %d", answer.Question, answer.Superseded, now.Unix()/60), // repeats it once a minute
	})
	return err
}

// hasOlderCopy reports whether a restored mesh has data on a node that, according to another node, has moved off it.
func hasOlderCopy(ctx context.Context, tx pgx.Tx, node string) (bool, error) {
	conflicts, err := moduledata.ReadConflicts(ctx, tx)
	if err != nil || len(conflicts.On(node)) == 0 {
		return false, err
	}
	p, err := newPlanner(ctx, tx, settings{})
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(conflicts, func(c moduledata.Conflict) bool {
		recorded := recordedPlace(p.Mesh, c.Running.Module, len(c.Running.Nodes) > 0)
		left := datageneration.Record{Databases: without(recorded.Databases, c.Running.Databases), Nodes: without(recorded.Nodes, c.Running.Nodes)}
		return slices.Contains(left.AllNodes(), node)
	}), nil
}

// followVacancy updates a vacancy from its node's report. unaware is set if the node has yet to see a push that followed it.
func followVacancy(ctx context.Context, c *extension.Context, tx pgx.Tx, v moduledata.Vacancy, report schema.Report) (unaware bool, err error) {
	if v.Confirmed {
		return false, forgetDeletedCopies(ctx, tx, v, report)
	}
	firstPush, unaware, err := readPushesSince(ctx, tx, v, report)
	if err != nil || firstPush == nil || unaware {
		return unaware, err
	}
	wasUnreachable := v.Unreachable || c.Clock.Now().Sub(*firstPush) > promptly
	switch {
	case v.LaterUse == api.LaterUsePossible, wasUnreachable && mayHaveServedAfter(report, c.Clock.Now().Sub(v.At)):
		v.LaterUse = api.LaterUsePossible
	case v.Restored:
		v.LaterUse = api.LaterUseBeforeRestore
	default:
		v.LaterUse = api.LaterUseNone
	}
	v.Confirmed = true
	if err := v.Save(ctx, tx); err != nil || !wasUnreachable {
		return false, err
	}
	message := fmt.Sprintf("%s has returned with data of %s that was superseded at %s%s",
		report.Node, v.Module, v.At.UTC().Format(time.RFC3339), v.LaterUse.Describe())
	return false, c.Events.Publish(ctx, tx, extension.Event{
		Type: "backup.superseded", Subject: extension.Resource{Type: "module", ID: v.Module},
		Data: map[string]any{"node": v.Node, "laterUse": v.LaterUse, "message": message},
	})
}

// readPushesSince returns the first push to a report's node that followed a vacancy, and whether the node has yet to see one of them.
func readPushesSince(ctx context.Context, tx pgx.Tx, v moduledata.Vacancy, report schema.Report) (first *time.Time, unaware bool, err error) {
	err = tx.QueryRow(ctx, `
SELECT min(pushed_at), coalesce(bool_or((epoch, generation) > ($3, $4)), false) FROM mesh.declarations WHERE node = $1 AND pushed_at >= $2`,
		report.Node, v.At, report.Epoch, report.Seen).Scan(&first, &unaware)
	if err != nil {
		return nil, false, fmt.Errorf("read the pushes to %s since the data of %s moved: %w", report.Node, v.Module, err)
	}
	return first, unaware, nil
}

// mayHaveServedAfter reports whether a node may have served its previous declaration less than the given time ago. It
// compares durations, because the node's clock may be wrong.
func mayHaveServedAfter(report schema.Report, ago time.Duration) bool {
	until := datagate.StatusOf(report).ServedUntil
	return until.IsZero() || report.Agent.Clock.Sub(until) <= ago
}

// forgetDeletedCopies drops from a vacancy the volumes that have been deleted or are in use again.
func forgetDeletedCopies(ctx context.Context, tx pgx.Tx, v moduledata.Vacancy, report schema.Report) error {
	var volumes []schema.Volume
	if listed := json.Unmarshal(report.Inventory[schema.InventoryVolumes], &volumes) == nil; !listed || report.Outcome == "" {
		return nil
	}
	before := len(v.Volumes)
	v.Volumes = slices.DeleteFunc(v.Volumes, func(name string) bool {
		return !slices.ContainsFunc(volumes, func(have schema.Volume) bool { return have.Module == v.Module && have.Name == name && !have.InUse })
	})
	switch {
	case len(v.Volumes) == 0 && !v.HasDatabase:
		return v.Forget(ctx, tx)
	case len(v.Volumes) < before:
		return v.Save(ctx, tx)
	}
	return nil
}

// checkSupersededVolumes reports the volumes that restores and moves have left behind, except those of the modules in doubt,
// for which they may be the only good copy.
func checkSupersededVolumes(ctx context.Context, q extension.Queryer, inDoubt func(module string) bool) (findings []api.Finding, err error) {
	volumes, err := inventory.Volumes(ctx, q, api.VolumeListIn{})
	if err != nil {
		return nil, err
	}
	for _, v := range volumes {
		if name := v.Module + "/" + v.Name; !v.Superseded.IsZero() && !inDoubt(v.Module) {
			findings = append(findings, api.Finding{
				Check: "volumes.superseded", Severity: extension.SeverityWarning,
				Message: fmt.Sprintf("the volume %s on %s was superseded at %s%s", name, v.Node, v.Superseded.UTC().Format(time.RFC3339), v.LaterUse.Describe()),
				Fix:     moduledata.AdviseDeletion(v.LaterUse, v.Node, removeVolumeCommand(v)),
			})
		}
	}
	return findings, nil
}

func removeVolumeCommand(v api.Volume) string {
	return fmt.Sprintf("mesh volume rm %s/%s --node %s", v.Module, v.Name, v.Node)
}

// checkKeepsNewerCopies refuses a change that would replace a superseded copy which may have writes that the module lacks.
func (p *planner) checkKeepsNewerCopies(ctx context.Context, c change) error {
	databases, err := moduledata.Superseded(ctx, p.q)
	if err != nil {
		return err
	}
	refuse := func(t transfer, use api.LaterUse, deletion string) error {
		return &api.Error{
			Code: api.CodeBlocked, Message: fmt.Sprintf("this would replace the superseded %s on %s%s", t.BackupPart, t.node, use.Describe()),
			Remedy: "choose another node, or " + moduledata.AdviseDeletion(use, t.node, deletion),
		}
	}
	for _, t := range c.transfers {
		for _, d := range databases {
			isTarget := t.Kind == api.PartDatabase && d.Name == t.Name && d.Provider == t.Provider+"@"+t.node
			if isTarget && d.Module == c.module && d.LaterUse != api.LaterUseNone {
				return refuse(t, d.LaterUse, "mesh database drop "+d.Module+" --superseded")
			}
		}
		for _, v := range p.Volumes[c.module] {
			isTarget := t.Kind == api.PartVolume && v.Name == t.Name && v.Node == t.node
			if isTarget && !v.Superseded.IsZero() && v.LaterUse != api.LaterUseNone {
				return refuse(t, v.LaterUse, removeVolumeCommand(v))
			}
		}
	}
	return nil
}
