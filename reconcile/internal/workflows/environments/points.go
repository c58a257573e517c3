package environments

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/restorepoint"
)

// service removes environments.
type service struct{ points restorepoint.Service }

// modulePoint is the progress of a module's restore point. After a failure, the data stays until the removal is requested again.
type modulePoint struct {
	Request restorepoint.Request `json:"request"`
	Started bool                 `json:"started,omitempty"`
	Saved   bool                 `json:"saved,omitempty"`
	Skipped bool                 `json:"skipped,omitempty"` // by --no-backup, which also covers the files outside volumes
	Failure string               `json:"failure,omitempty"`
}

func readPoints(ctx context.Context, q extension.Queryer) (byModule map[string]modulePoint, err error) {
	return store.Value[map[string]modulePoint](ctx, q, "list the restore points of removed environments",
		`SELECT coalesce(jsonb_object_agg(module, progress), '{}') FROM mesh.environment_points`)
}

func lockPoints(ctx context.Context, tx pgx.Tx) (map[string]modulePoint, error) {
	if _, err := tx.Exec(ctx, `SELECT pg_advisory_xact_lock(hashtext('mesh.environment_points'))`); err != nil {
		return nil, fmt.Errorf("lock the restore points of removed environments: %w", err)
	}
	return readPoints(ctx, tx)
}

func (p modulePoint) store(ctx context.Context, tx pgx.Tx) error {
	_, err := tx.Exec(ctx, `INSERT INTO mesh.environment_points VALUES ($1, $2) ON CONFLICT (module) DO UPDATE SET progress = $2`, p.Request.Module, p)
	return err
}

func forgetPoint(ctx context.Context, tx pgx.Tx, module string) error {
	_, err := tx.Exec(ctx, `DELETE FROM mesh.environment_points WHERE module = $1`, module)
	return err
}

func (s service) remove(ctx context.Context, c *extension.MethodContext, in api.EnvironmentRemoveIn) (none api.None, _ error) {
	if in.NoBackup && !in.DeleteData {
		return none, &api.Error{Code: api.CodeInvalidInput, Message: "--no-backup requires --delete-data"}
	}
	earlier, err := lockPoints(ctx, c.Tx)
	if err != nil {
		return none, err
	}
	e, err := builds.FindEnvironment(ctx, c.Tx, in.URL, in.Name)
	if err != nil {
		return none, err
	}
	for _, module := range e.Modules {
		point, planned := earlier[module]
		continues := point.Failure == "" && !in.NoBackup
		if e.Removed && planned && !point.Skipped && (continues || !in.DeleteData) {
			continue
		}
		if err := errors.Join(s.points.Cancel(ctx, c.Context, c.Tx, point.Request.ID, c.Caller.Name), forgetPoint(ctx, c.Tx, module)); err != nil {
			return none, err
		}
		if in.NoBackup {
			if err := (modulePoint{Request: restorepoint.Request{Module: module}, Skipped: true}).store(ctx, c.Tx); err != nil {
				return none, err
			}
		} else if in.DeleteData && !e.Preview {
			if err := s.planPoint(ctx, c, module); err != nil {
				return none, restorepoint.OfferNoBackup(err)
			}
		}
	}
	if err := builds.RemoveEnvironment(ctx, c.Tx, in); err != nil {
		return none, err
	}
	return none, wake(ctx, c)
}

func (s service) planPoint(ctx context.Context, c *extension.MethodContext, module string) error {
	if saves, err := s.points.CheckRemoval(ctx, c.Tx, module); err != nil {
		return err
	} else if !saves {
		return nil
	}
	request, err := s.points.PlanRemoval(ctx, c.Context, c.Tx, module)
	if err != nil {
		return err
	}
	request.By = c.Caller.Name
	return modulePoint{Request: request}.store(ctx, c.Tx)
}

// saveData advances the restore points of an environment whose modules have left their nodes, and reports whether all are written.
func (s service) saveData(ctx context.Context, c *extension.Context, tx pgx.Tx, e api.Environment) (saved bool, err error) {
	points, err := lockPoints(ctx, tx)
	if err != nil {
		return false, err
	}
	saved = true
	for _, module := range e.Modules {
		point, planned := points[module]
		if !planned || point.Saved || point.Skipped {
			continue
		}
		if point.Failure == "" {
			if err := s.advancePoint(ctx, c, tx, &point); err != nil {
				return false, err
			}
			if err := point.store(ctx, tx); err != nil {
				return false, err
			}
		}
		saved = saved && point.Saved
	}
	return saved, nil
}

func (s service) advancePoint(ctx context.Context, c *extension.Context, tx pgx.Tx, point *modulePoint) error {
	if point.Started {
		status, err := s.points.Status(ctx, tx, point.Request.ID)
		if err != nil {
			return err
		}
		point.Saved, point.Failure = status.Done && status.Failure == "", status.Failure
		return nil
	}
	volumes, err := inventory.Volumes(ctx, tx, api.VolumeListIn{Module: point.Request.Module})
	if err != nil {
		return err
	}
	if slices.ContainsFunc(volumes, func(v api.Volume) bool { return v.InUse }) { // a replica may still write
		return nil
	}
	id, err := s.points.Start(ctx, c, tx, point.Request)
	switch _, refused := errors.AsType[*api.Error](err); {
	case errors.Is(err, restorepoint.ErrBusy):
	case refused:
		point.Failure = describe(err)
	case err != nil:
		return err
	default:
		point.Started, point.Saved = true, id == ""
	}
	return nil
}

// describePoints adds to removed environments the state of their restore points.
func describePoints(ctx context.Context, q extension.Queryer, all []api.Environment) error {
	points, err := readPoints(ctx, q)
	if err != nil {
		return err
	}
	for _, module := range slices.Sorted(maps.Keys(points)) {
		i := slices.IndexFunc(all, func(e api.Environment) bool { return e.Removed && slices.Contains(e.Modules, module) })
		if i < 0 || points[module].Skipped {
			continue
		}
		all[i].RestorePoints = append(all[i].RestorePoints, api.BackupRunRef{Module: module, ID: points[module].Request.ID})
		if failure := points[module].Failure; failure != "" {
			all[i].BackupFailure = "cannot write a restore point of " + module + ": " + failure
		}
	}
	return nil
}
