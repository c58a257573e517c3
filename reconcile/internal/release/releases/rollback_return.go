package releases

import (
	"cmp"
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
)

// A rollback undoes a build together with its config and settings. A deploy that returns to that build's source restores them, except
// the values that were set since.

// ReturnedConfig is the change of the current revision with which a deploy has restored a rolled-back config.
type ReturnedConfig struct {
	From int `json:"from"`
	To   int `json:"to"`
}

// Undo reverses the change, after the deploy has failed.
func (r ReturnedConfig) Undo(ctx context.Context, c *extension.Context, tx pgx.Tx, module string) error {
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return err
	}
	if err := secrets.RevertConfig(ctx, tx, module, r.To, r.From); err != nil {
		return err
	}
	return inventory.InvalidateUsers(ctx, c, tx, module)
}

// ReturnConfig restores the config with which a manifest's source was rolled back. It returns nil if that changes nothing. The caller
// must lock the assignments.
func ReturnConfig(ctx context.Context, tx pgx.Tx, module, manifest string) (*ReturnedConfig, error) {
	rollbacks, err := rollbacksFrom(ctx, tx, module, manifest)
	if err != nil {
		return nil, err
	}
	return returnConfig(ctx, tx, module, rollbacks)
}

func returnConfig(ctx context.Context, tx pgx.Tx, module string, rollbacks []pastChange) (*ReturnedConfig, error) {
	if len(rollbacks) == 0 {
		return nil, nil
	}
	from, err := inventory.CurrentConfig(ctx, tx, module)
	if err != nil {
		return nil, err
	}
	for _, rollback := range rollbacks {
		err := secrets.RevertConfig(ctx, tx, module, rollback.After.Pick().Config.Own, rollback.Before.Pick().Config.Own)
		if err != nil && !api.HasCode(err, api.CodeNotFound) { // that revision has expired
			return nil, err
		}
	}
	to, err := inventory.CurrentConfig(ctx, tx, module)
	if err != nil {
		return nil, err
	}
	if from == to {
		return nil, nil
	}
	return &ReturnedConfig{From: from, To: to}, nil
}

// rollbacksFrom returns the rollback with which a manifest's source last stopped serving, and those that went further back from there,
// newest first. It returns none if that source serves, or if a deploy has replaced it.
func rollbacksFrom(ctx context.Context, q extension.Queryer, module, manifest string) ([]pastChange, error) {
	changes, err := pastChanges(ctx, q, module)
	if err != nil {
		return nil, err
	}
	digests := []string{manifest}
	for _, change := range changes {
		digests = append(digests, change.Before.Pick().Manifest, change.After.Pick().Manifest)
	}
	documents, err := inventory.Documents(ctx, q, distinct(digests))
	if err != nil {
		return nil, err
	}
	sourceOf := func(digest string) string { return cmp.Or(documents[digest].Source.Tree, digest) }
	var rollbacks []pastChange
	for _, change := range changes {
		before := sourceOf(change.Before.Pick().Manifest)
		after := sourceOf(change.After.Pick().Manifest)
		switch {
		case after == sourceOf(manifest):
			return nil, nil
		case before == after:
			continue
		case change.Kind == api.ReleaseRollback:
			rollbacks = append(rollbacks, change)
		default:
			rollbacks = nil // the later ones have undone other builds
		}
		if before == sourceOf(manifest) {
			return rollbacks, nil
		}
	}
	return nil, nil
}

// restoreRolledBackInputs restores the config and settings of the build that a deploy returns to. [runner.undoRequest] reverses it.
func (d *drafter) restoreRolledBackInputs(ctx context.Context) error {
	r := d.release
	hasRollback, err := store.Value[bool](ctx, d.tx, "look for rollbacks of module "+r.Module,
		`SELECT EXISTS (SELECT FROM mesh.releases WHERE module = $1 AND status->>'kind' = $2)`, r.Module, api.ReleaseRollback)
	if err != nil {
		return err
	}
	if !hasRollback { // the history of a module with many replicas is large
		return nil
	}
	manifest, err := d.targetManifest(ctx)
	if err != nil {
		return err
	}
	rollbacks, err := rollbacksFrom(ctx, d.tx, r.Module, manifest)
	if err != nil {
		return err
	}
	if len(rollbacks) == 0 {
		return nil
	}
	returned, err := returnConfig(ctx, d.tx, r.Module, rollbacks)
	if err != nil {
		return err
	}
	r.Returned = cmp.Or(r.Returned, returned) // a release can be drafted twice
	requested := slices.Clone(r.Settings)
	return editAssignments(ctx, d.tx, r.Module, func(a *api.Assignment) error {
		settings := a.Settings
		for _, rollback := range rollbacks {
			settings = revertSettings(settings, rollback.After.Pick(a.Node).Settings, rollback.Before.Pick(a.Node).Settings)
		}
		for _, name := range requested {
			delete(settings, name)
			if value, isSet := a.Settings[name]; isSet {
				settings[name] = value
			}
		}
		for _, change := range compareNamed(api.InputSetting, a.Settings, settings) {
			r.Settings = distinct(append(r.Settings, change.Name))
		}
		a.Settings = settings
		return nil
	})
}

// targetManifest returns the build that most replicas get from a deploy.
func (d *drafter) targetManifest(ctx context.Context) (string, error) {
	if d.release.Build != "" {
		return d.release.Build, nil
	}
	assignments, err := inventory.AssignmentsTo(ctx, d.tx, d.release.Module)
	if err != nil {
		return "", err
	}
	newest, err := inventory.CurrentDigest(ctx, d.tx, d.release.Module)
	if err != nil {
		return "", err
	}
	targets := parts.Versions{}
	for _, a := range assignments {
		targets[a.Node] = parts.Version{Manifest: cmp.Or(a.At, newest)}
	}
	return cmp.Or(targets.Pick().Manifest, newest), nil
}
