package dashboard

import (
	"cmp"
	"slices"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
)

// undoOffer is a restore point, on the page of the change that it precedes.
type undoOffer struct {
	Module, Point string
	Allowed       bool
}

// UndoOffer describes a restore point to the operator.
func (r *request) UndoOffer(module, point string) (undoOffer, error) {
	access, err := r.accessTo(module)
	return undoOffer{module, point, access.Allows(api.BackupRestore.Action)}, err
}

// UndoOffers returns the restore points that a finished release or push has written.
func (r *request) UndoOffers(release api.Release) (offers []undoOffer, _ error) {
	for _, step := range release.Steps {
		if step.Undo == "" || !release.Done() {
			continue
		}
		offer, err := r.UndoOffer(step.Module, step.RestorePoint)
		if err != nil {
			return nil, err
		}
		offers = append(offers, offer)
	}
	return offers, nil
}

// planUndo does what the command in [api.RestorePoint.Undo] does.
func planUndo(r *request) (*plan, error) {
	list, _, err := r.listBackups()
	if err != nil {
		return nil, err
	}
	p := &plan{Title: "Undo a change to " + r.module(), Verb: "Undo", Back: r.backToTab("Data")}
	i := slices.IndexFunc(list.Points, func(point api.RestorePoint) bool { return point.ID == r.Query("point") })
	if i < 0 {
		p.Nothing = "the restore point has expired or was deleted; the Data tab lists the remaining points and backups"
		return p, nil
	}
	point := list.Points[i]
	in := api.RestoreIn{WithVersion: point.WithVersion}
	if point.Leftover && point.Parts[0].Kind == api.PartDatabase {
		in.Provider = dbcluster.Argument(point.Parts[0].Provider + "@" + point.Parts[0].Node)
	}
	p.Facts = []fact{{"Saved", point.Reason}}
	p.Instead = allowedLinks(link{Label: "Restore only the data", URL: moduleURL(r.module()) + "/backups/restore?backup=" + point.ID, allowed: in.WithVersion})
	return p, r.addRestore(p, point.DataBackup, list.Versions[point.ID], in)
}

func planRestore(r *request) (*plan, error) {
	list, _, err := r.listBackups()
	if err != nil {
		return nil, err
	}
	for _, point := range list.Points {
		list.Backups = append(list.Backups, point.DataBackup)
	}
	p := &plan{Title: "Restore " + r.module(), Verb: "Restore", Back: r.backToTab("Data")}
	i := slices.IndexFunc(list.Backups, func(b api.DataBackup) bool { return b.ID == r.Query("backup") })
	if i < 0 {
		p.Nothing = "choose one of the module's backups"
		return p, nil
	}
	return p, r.addRestore(p, list.Backups[i], list.Versions[list.Backups[i].ID], api.RestoreIn{})
}

// addRestore makes p restore a backup of the module in the path, with the options of in. version may be nil.
func (r *request) addRestore(p *plan, backup api.DataBackup, version *api.BackupVersion, in api.RestoreIn) error {
	in.Module = r.module()
	in.Backup = backup.ID
	m, err := callIfAllowed(r, api.ModuleShow, api.ModuleRef{Module: in.Module})
	if api.HasCode(err, api.CodeNotFound) { // the restore recreates a removed module
		p.Back = backToHome
	} else if err != nil {
		return err
	}
	dryRun := in
	dryRun.DryRun = true
	preview, err := call(r, api.BackupRestore, dryRun)
	if err != nil {
		return err
	}
	if len(backup.Parts) > 0 {
		p.warn("this replaces "+api.DescribeParts(backup.Parts),
			"the module returns to "+backup.Time.UTC().Format(time.DateTime)+" UTC, and no longer has what it wrote since")
	}
	if preview.Message != "" {
		p.warn(preview.Message, "")
	}
	if preview.WithVersion && version != nil {
		p.From = *cmp.Or(m.Deployed, &api.Version{})
		p.To = api.Version{Manifest: version.Manifest, Commit: cmp.Or(m.Versions[version.Manifest], api.Commit{Hash: version.Commit})}
		p.Facts = append(p.Facts, fact{"Restores", "the data, with the build, settings, config, secrets and domains of that time"})
	}
	for _, step := range preview.Steps {
		p.Steps = append(p.Steps, planStep{Title: step.Description})
	}
	p.TypedName = in.Module
	p.basis = []any{in, cmp.Or(m.Release, &api.Release{}).ID} // a later release would be undone unseen
	p.apply = startsRun(api.BackupRestore, in)
	return nil
}
