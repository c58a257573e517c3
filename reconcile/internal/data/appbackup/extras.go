package appbackup

import (
	"context"
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/optionalproviders"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/backupindex"
	"github.com/mesh-control/mesh/schema"
)

// indexParts returns the parts that a node records as a backup.
func indexParts(saved []api.BackupPart) (parts []command.BackupPart) {
	for _, part := range backupindex.Flatten(saved) {
		parts = append(parts, command.BackupPart{BackupPart: part})
	}
	return parts
}

// prepareExtras tells a node whether a database's tool has extra databases.
func prepareExtras(ctx context.Context, q extension.Queryer, node string, part *command.BackupPart) error {
	if part.Tool == "" {
		return nil
	}
	manifest, _, err := deployedVersion(ctx, q, part.Provider, node)
	if err != nil {
		return err
	}
	part.ToolHasExtras = schema.AcceptsWish(manifest.Resources, schema.WishDatabases)
	return nil
}

// checkSavesExtras fails a save that would omit the extra databases of a deployed module, because their provider has been rolled back.
func checkSavesExtras(ctx context.Context, q extension.Queryer, module string, s step, part command.BackupPart) error {
	if s.Action != command.BackupSave.Name || part.Tool == "" || part.ToolHasExtras {
		return nil
	}
	replicas, err := inventory.AssignmentsTo(ctx, q, module)
	if err != nil {
		return err
	}
	provision := optionalproviders.Provision(part.Provider)
	for _, replica := range replicas {
		manifest, _, err := deployedVersion(ctx, q, module, replica.Node)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(manifest.Requires, func(r schema.Requirement) bool { return r.Name == provision && len(r.ExtraDatabases()) > 0 }) {
			return failure(fmt.Sprintf("%s on %s is too old to save extra databases; upgrade it: mesh deploy %[1]s", part.Provider, s.host()))
		}
	}
	return nil
}

// checkNoExtraVanished fails a backup that lacks an extra database of the previous one.
func (r *run) checkNoExtraVanished(previous api.DataBackup) error {
	for _, part := range r.Saved {
		i := survey.IndexOfPart(previous.Parts, part)
		if i < 0 || r.AllowEmpty {
			continue
		}
		for _, extra := range previous.Parts[i].Extras {
			if !slices.ContainsFunc(part.Extras, func(saved api.ExtraDatabase) bool { return saved.Name == extra.Name }) {
				return failure(fmt.Sprintf("database %s has disappeared since the last backup; restore it, or accept that with mesh backup run %s --allow-empty",
					schema.ExtraDatabaseName(part.Name, extra.Name), r.Module))
			}
		}
	}
	return nil
}

// redirectToExtra makes the steps of an import replace an extra database. The restore point still has the whole group.
func redirectToExtra(steps []step, extra string) []step {
	steps = slices.Clone(steps)
	for i := range steps {
		s := &steps[i]
		s.Undo = redirectToExtra(s.Undo, extra)
		if s.Action != command.BackupSave.Name && len(s.Parts) == 1 {
			s.Parts = slices.Clone(s.Parts)
			s.Parts[0].Name = schema.ExtraDatabaseName(s.Parts[0].Name, extra)
		}
	}
	return steps
}
