package releases

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
)

// AssignVersions gives a module's assignments other manifests and settings, by node. The pins last until the module's source changes.
func AssignVersions(ctx context.Context, c *extension.Context, tx pgx.Tx, module string, earlier parts.Versions) error {
	newest, err := inventory.CurrentDigest(ctx, tx, module)
	if err != nil {
		return err
	}
	return editAssignments(ctx, tx, module, func(a *api.Assignment) error {
		version := earlier.Pick(a.Node)
		switch pinnedByHand := a.At != "" && a.RolledBack == ""; {
		case pinnedByHand:
			a.At = version.Manifest
		case version.Manifest == newest:
			a.At, a.RolledBack = "", ""
		default:
			a.At = version.Manifest
			a.RolledBack = newest
		}
		a.Settings = version.Settings
		_, err := inventory.ResolvePin(ctx, c, tx, module, version.Manifest)
		return err
	})
}

// alignRollbackPins gives replicas that were added after a rollback the same pin as the others. With retry, it
// removes those pins instead.
func alignRollbackPins(ctx context.Context, tx pgx.Tx, module string, retry bool) error {
	if retry {
		return editAssignments(ctx, tx, module, func(a *api.Assignment) error {
			if a.RolledBack != "" {
				a.At, a.RolledBack = "", ""
			}
			return nil
		})
	}
	declared, err := delivery.SentVersions(ctx, tx, module)
	if err != nil || len(declared) == 0 {
		return err
	}
	last, err := delivery.ReadPushed(ctx, tx, sortedKeys(declared)[0])
	if err != nil {
		return err
	}
	pin := plan.RollbackPin(last.Set, module)
	if pin == nil || pin.At != declared.Pick().Manifest {
		return nil
	}
	holds, err := inventory.RollbackHolds(ctx, tx, module, pin.RolledBack)
	if err != nil {
		return err
	}
	if !holds {
		return nil
	}
	return editAssignments(ctx, tx, module, func(a *api.Assignment) error {
		if _, running := declared[a.Node]; !running && a.At == "" {
			a.At, a.RolledBack = pin.At, pin.RolledBack
		}
		return nil
	})
}

func editAssignments(ctx context.Context, tx pgx.Tx, module string, edit func(*api.Assignment) error) error {
	assignments, err := inventory.AssignmentsTo(ctx, tx, module)
	if err != nil {
		return err
	}
	for _, a := range assignments {
		if err := edit(&a); err != nil {
			return err
		}
		if err := inventory.ReplaceAssignment(ctx, tx, a); err != nil {
			return err
		}
	}
	return nil
}

// rollbackTarget returns the versions that release to deployed, or the module's previous versions if to is zero.
func rollbackTarget(ctx context.Context, q extension.Queryer, module string, to int64, keepConfig bool) (parts.Versions, error) {
	missing := &api.Error{Code: api.CodeNotFound, Message: module + " has no earlier version to roll back to", Remedy: "mesh history " + module}
	if to == 0 {
		previous, err := previousVersions(ctx, q, module, keepConfig)
		if err == nil && len(previous) == 0 {
			return nil, missing
		}
		return previous, err
	}
	r, err := load(ctx, q, to)
	switch {
	case err != nil:
		return nil, err
	case r.Module != module:
		missing.Message = fmt.Sprintf("the release with the ID %d is not a successful deploy of %s; a version is written v%[1]d", to, module)
	case !r.Done() || r.Failed() || len(r.versions.After) == 0:
		missing.Message = r.Name() + " is not a successful deploy"
	default:
		return r.versions.After, nil
	}
	return nil, missing
}

// previousVersions returns the versions before the module's last change. With keepConfig, a change of only the config is none.
func previousVersions(ctx context.Context, q extension.Queryer, module string, keepConfig bool) (parts.Versions, error) {
	replaced, err := versionsBeingReplaced(ctx, q, module)
	if err != nil {
		return nil, err
	}
	if len(replaced) > 0 {
		return replaced, nil
	}
	declared, err := delivery.SentVersions(ctx, q, module)
	if err != nil || len(declared) == 0 {
		return nil, err
	}
	changes, err := pastChanges(ctx, q, module)
	if err != nil {
		return nil, err
	}
	if keepConfig {
		clearConfig(declared)
		for _, change := range changes {
			clearConfig(change.Before)
			clearConfig(change.After)
		}
	}
	i := slices.IndexFunc(changes, pastChange.replacesVersion)
	if i < 0 || (versionChange{Before: changes[i].After, After: declared}).replacesVersion() {
		return versionsBeforePush(ctx, q, module, declared, keepConfig)
	}
	if changes[i].Kind == api.ReleaseRollback {
		return nil, &api.Error{
			Code:    api.CodeConflict,
			Message: module + " was already rolled back from its previous version, " + api.Short(changes[i].Before.Pick().Manifest),
			Remedy:  fmt.Sprintf("choose a release from mesh history %s, then run mesh rollback %[1]s --to VERSION", module),
		}
	}
	return changes[i].undo(changes[i+1:]), nil
}

// versionsBeforePush undoes the module's last change by a push. Replicas that it did not reach keep their version.
func versionsBeforePush(
	ctx context.Context, q extension.Queryer, module string, declared parts.Versions, keepConfig bool,
) (parts.Versions, error) {
	pushes, err := listPushes(ctx, q, module, 1)
	if err != nil {
		return nil, err
	}
	previous := parts.Versions{}
	for node, current := range declared {
		applied, err := appliedVersions(ctx, q, module, node)
		if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(applied, func(v parts.Version) bool {
			if keepConfig {
				v.Config = current.Config
			}
			return v.Digest() != current.Digest()
		})
		switch {
		case len(pushes) > 0 && current.Manifest == pushes[0].Previous:
			previous[node] = current
		case i >= 0:
			previous[node] = applied[i]
		}
	}
	return previous, nil
}

func clearConfig(v parts.Versions) {
	for node, version := range v {
		version.Config = api.ConfigRevision{}
		v[node] = version
	}
}
