package appbackup

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/removal"
	"github.com/mesh-control/mesh/reconcile/internal/release/restorepoint"
)

const actionDelete = "delete"

func deletionMethods() []extension.Method {
	onVolume := func(in api.VolumeRemoveIn) []extension.Resource {
		return []extension.Resource{{Type: "module", ID: in.Module}, {Type: "node", ID: in.Node}}
	}
	return []extension.Method{
		extension.Handle(api.VolumeRemoveWithBackup, extension.Options{LongPoll: true, Resources: extension.OnAll(onVolume, "module", "node")}, startVolumeRemoval),
		extension.Handle(api.DatabaseDropWithBackup, extension.Options{
			LongPoll: true, Resources: extension.On("module", func(in api.DatabaseDropIn) string { return in.Module }),
		}, startDatabaseDrop),
		extension.Handle(api.BackupErase, extension.Options{
			Resources: extension.On("module", func(in api.BackupEraseIn) string { return in.Module }),
			Validate:  extension.Valid(func(in api.BackupEraseIn) error { return validateSubject(in.Module) }),
		}, eraseByOperator),
	}
}

func startVolumeRemoval(ctx context.Context, c *extension.MethodContext, in api.VolumeRemoveIn) (api.BackupRun, error) {
	rehearsal := in
	rehearsal.DryRun = true
	if _, err := api.VolumeRemove.Do(ctx, c.API, rehearsal); err != nil {
		return api.BackupRun{}, err
	}
	data := []removal.Data{{Kind: removal.Volume, Module: in.Module, Name: in.Name, Node: in.Node}}
	return startDeletion(ctx, c, data, in.DryRun, func(_ *planner, point *restorepoint.Request) error {
		point.Reason, point.Leftovers = "before mesh volume rm", []api.BackupPart{{Kind: api.PartVolume, Name: in.Name, Node: in.Node}}
		return nil
	})
}

func startDatabaseDrop(ctx context.Context, c *extension.MethodContext, in api.DatabaseDropIn) (out api.DatabaseDropRun, err error) {
	rehearsal := in
	rehearsal.DryRun = true
	if out.DatabaseDropOut, err = api.DatabaseDrop.Do(ctx, c.API, rehearsal); err != nil {
		return out, err
	}
	kind, databases := removal.Database, locateDatabases(out.Dropped)
	if in.Superseded { // those that Mesh cannot delete are only forgotten
		kind, databases = removal.SupersededDatabase, append(databases, locateDatabases(out.Skipped)...)
	}
	if len(databases) == 0 {
		return out, nil
	}
	var data []removal.Data
	for _, d := range databases {
		data = append(data, removal.Data{Kind: kind, Module: d.Module, Name: d.Name, Node: d.Node, Provider: d.Provider, Provision: d.Provision})
	}
	run, err := startDeletion(ctx, c, data, in.DryRun, func(p *planner, point *restorepoint.Request) (err error) {
		point.Reason = "before mesh database drop"
		if point.Parts, err = p.droppedParts(ctx, databases); err != nil {
			return err
		}
		if in.Superseded {
			point.Parts, point.Leftovers = nil, point.Parts
		}
		return nil
	})
	if err != nil {
		return out, err
	}
	out.Run = &run
	return out, nil
}

// startDeletion starts a run that saves and deletes unused data. Its hold keeps the module from using that data in between.
func startDeletion(
	ctx context.Context, c *extension.MethodContext, data []removal.Data, dryRun bool, selectParts func(*planner, *restorepoint.Request) error,
) (api.BackupRun, error) {
	r := newRun(c.Context, data[0].Module, api.RunDeletion, c.Caller.Name)
	r.Saving = &restorepoint.Request{Module: r.Module}
	err := c.Transact(ctx, func(tx pgx.Tx) error {
		if err := inventory.LockAssignments(ctx, tx); err != nil {
			return err
		}
		p, err := lockAndPlanLocally(ctx, &extension.MethodContext{Context: c.Context, Tx: tx})
		if err != nil {
			return err
		}
		if err := selectParts(p, r.Saving); err != nil {
			return restorepoint.OfferNoBackup(err)
		}
		if err := p.planPoint(r); err != nil {
			return restorepoint.OfferNoBackup(err)
		}
		for _, d := range data {
			r.Plan = append(r.Plan, step{Action: actionDelete, Node: d.Node, Deleted: d})
		}
		if dryRun {
			return nil
		}
		if err := r.insert(ctx, c.Context, tx); err != nil {
			return err
		}
		return r.takeHold(ctx, tx, p)
	})
	if err != nil {
		return api.BackupRun{}, err
	}
	return r.status(), nil
}

// restoresUnusedVolume reports whether a request returns a deleted volume that the module does not mount on that node.
func (p *planner) restoresUnusedVolume(in request) bool {
	if in.Point == nil || in.FromModule != "" || !in.Point.Leftover || !survey.IsFile(in.Point.Parts[0]) {
		return false
	}
	return survey.IndexOfPart(p.DeployedData(in.Module), in.Point.Parts[0]) < 0
}

// planUnusedVolume returns a volume to its node, and leaves the data that the module uses alone.
func (p *planner) planUnusedVolume(ctx context.Context, r *run, in request) error {
	volume := in.Point.Parts[0]
	if in.To+in.From+in.Provider != "" || in.Only == api.OnlyDatabase || in.WithVersion {
		return invalid("restore point %s only returns the unused %s to %s; omit the flags", in.Point.ID, volume, volume.Node)
	}
	if err := p.checkCanSave(in.Point.Parts); err != nil {
		return err
	}
	stopped, err := inventory.Stopped(ctx, p.q)
	if err != nil {
		return err
	}
	var save, stop, start []step
	r.Saving = &restorepoint.Request{
		Module: r.Module, Reason: "before the restore of " + in.Point.ID, Leftovers: []api.BackupPart{{Kind: volume.Kind, Name: volume.Name, Node: volume.Node}},
	}
	if !in.NoBackup { // the volume may exist again
		save = r.pointSteps(r.Saving.Leftovers, false)
	}
	if _, deployed := p.Deployed[r.Module][volume.Node]; deployed && !slices.Contains(stopped, r.Module) { // a host replaces no volume of a running module
		start = releaseStep(actionStart, []string{r.Module})
		stop = releaseStep(actionStop, []string{r.Module}, start[0])
	}
	stage, swap, commit := replacementSteps(change{transfers: inPlace(in.Point.Parts)})
	r.Plan = slices.Concat(save, stage, stop, swap, start, commit)
	for i, s := range r.Plan {
		r.Plan[i].Optional = s.Action == actionStart || s.Action == command.RestoreCommit.Name
	}
	return r.stageFrom(*in.Point)
}

// replacesUnusedVolume identifies a run of planUnusedVolume, which says nothing about whether the module's data is complete.
func (r *run) replacesUnusedVolume() bool { return r.Kind == api.RunRestore && r.Saving != nil }
