package releases

import (
	"context"
	"maps"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
)

// rollbackRequest is the version that a rollback returns to. The module's assignments and config get it when the rollback's
// turn comes. Bindings stay, because the module's data is with its current providers.
type rollbackRequest struct {
	Versions   parts.Versions `json:"versions"`
	KeepConfig bool           `json:"keepConfig,omitempty"`
	// Applied is set once the assignments have changed. Config is the revision that the rollback then left as the current one.
	Applied bool `json:"applied,omitempty"`
	Config  int  `json:"config,omitempty"`
}

func newRollbackRequest(ctx context.Context, q extension.Queryer, in api.ReleaseIn) (_ *rollbackRequest, err error) {
	if in.ToVersion != 0 {
		if in.To, err = findVersion(ctx, q, in.Module, in.ToVersion); err != nil {
			return nil, err
		}
	}
	earlier, err := rollbackTarget(ctx, q, in.Module, in.To, in.KeepConfig)
	return &rollbackRequest{Versions: earlier, KeepConfig: in.KeepConfig}, err
}

// draftRollback composes exactly the earlier version. Pending config and settings are not released, and stay pending.
func (d *drafter) draftRollback(ctx context.Context) (err error) {
	r := d.release
	if r.ReplacedConfig, err = inventory.CurrentConfig(ctx, d.tx, r.Module); err != nil {
		return err
	}
	assignments, err := inventory.AssignmentsTo(ctx, d.tx, r.Module)
	if err != nil {
		return err
	}
	if err := d.composeEarlierVersion(ctx); err != nil {
		return err
	}
	if err := inventory.SelectConfig(ctx, d.tx, r.Module, r.ReplacedConfig); err != nil {
		return err
	}
	for _, a := range assignments {
		if err := inventory.ReplaceAssignment(ctx, d.tx, a); err != nil {
			return err
		}
	}
	waits, err := r.checkQueue(ctx, d.tx)
	if err != nil {
		return err
	}
	if waits { // the changes ahead must not see it; it is drafted again after them
		return nil
	}
	return r.Rollback.apply(ctx, d.ext, d.tx, r.Module)
}

func (d *drafter) composeEarlierVersion(ctx context.Context) (err error) {
	r := d.release
	withConfig := r.Rollback.Versions
	if r.Rollback.KeepConfig {
		if withConfig, _, err = LastDeployed(ctx, d.tx, r.Module); err != nil {
			return err
		}
	}
	if err := secrets.RestoreConfig(ctx, d.tx, r.Module, withConfig.Pick().Config.Own); err != nil {
		return err
	}
	if err := AssignVersions(ctx, d.ext, d.tx, r.Module, r.Rollback.Versions); err != nil {
		return err
	}
	return d.composeTargets(ctx)
}

// apply makes later deploys and pushes keep the earlier version.
func (b *rollbackRequest) apply(ctx context.Context, c *extension.Context, tx pgx.Tx, module string) error {
	declared, err := delivery.SentVersions(ctx, tx, module)
	if err != nil {
		return err
	}
	if len(declared) == 0 {
		if declared, err = lastVersions(ctx, tx, module); err != nil {
			return err
		}
	}
	if err := revertAssignments(ctx, c, tx, module, declared, b.Versions); err != nil {
		return err
	}
	if !b.KeepConfig {
		newest := 0 // a value that has reached any replica is not pending
		for _, version := range declared {
			newest = max(newest, version.Config.Own)
		}
		if err := secrets.RevertConfig(ctx, tx, module, newest, b.Versions.Pick().Config.Own); err != nil {
			return err
		}
	}
	b.Applied = true
	b.Config, err = inventory.CurrentConfig(ctx, tx, module)
	return err
}

// revertAssignments is like AssignVersions, but leaves alone the settings that have changed since the versions from.
func revertAssignments(ctx context.Context, c *extension.Context, tx pgx.Tx, module string, from, to parts.Versions) error {
	assignments, err := inventory.AssignmentsTo(ctx, tx, module)
	if err != nil {
		return err
	}
	merged := parts.Versions{}
	for _, a := range assignments {
		version := to.Pick(a.Node)
		version.Settings = revertSettings(a.Settings, from.Pick(a.Node).Settings, version.Settings)
		merged[a.Node] = version
	}
	return AssignVersions(ctx, c, tx, module, merged)
}

func revertSettings(current, from, to map[string]string) map[string]string {
	merged := map[string]string{}
	maps.Copy(merged, to)
	for name := range from {
		if _, isSet := current[name]; !isSet {
			delete(merged, name)
		}
	}
	for name, value := range current {
		if old, wasSet := from[name]; !wasSet || old != value {
			merged[name] = value
		}
	}
	return merged
}

// undoRollback reverses [rollbackRequest.apply] after a failure.
func (r *runner) undoRollback(ctx context.Context, tx pgx.Tx) error {
	request := r.Rollback
	planFailed := r.Requested != "" && len(r.Plan) == 0 // the failed plan's savepoint has undone it
	if !request.Applied || planFailed {
		return nil
	}
	if err := secrets.RevertConfig(ctx, tx, r.Module, request.Config, r.ReplacedConfig); err != nil {
		return err
	}
	return revertAssignments(ctx, r.ext, tx, r.Module, request.Versions, r.versions.Before)
}
