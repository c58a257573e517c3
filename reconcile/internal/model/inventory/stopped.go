package inventory

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// Stopped returns the sorted names of the modules that an operator has stopped.
func Stopped(ctx context.Context, q Queryer) (modules []string, err error) {
	return store.Value[[]string](ctx, q, "list stopped modules", `SELECT ARRAY(SELECT module FROM mesh.stopped_modules ORDER BY module)`)
}

// CheckNotStopped returns a not-found error if a module is stopped. Call it to explain a missing container, service
// or job.
func CheckNotStopped(ctx context.Context, q Queryer, module string) error {
	stopped, err := Stopped(ctx, q)
	if err != nil || !slices.Contains(stopped, module) {
		return err
	}
	return &api.Error{Code: api.CodeNotFound, Message: "module " + module + " is stopped", Remedy: "mesh start " + module + " starts it"}
}

// SetStopped marks a module as stopped or started, without pushing. A stopped module keeps its assignments, secrets
// and providers, but its declarations have no containers, services or scheduled jobs.
func SetStopped(ctx context.Context, c *extension.Context, tx pgx.Tx, module string, stopped bool) error {
	if err := lockModules(ctx, c, tx, module); err != nil {
		return err
	}
	sql, event := `DELETE FROM mesh.stopped_modules WHERE module = $1`, extension.Event{Type: "module.started"}
	if stopped {
		if err := checkCanStop(ctx, tx, module); err != nil {
			return err
		}
		sql, event = `INSERT INTO mesh.stopped_modules (module) VALUES ($1) ON CONFLICT DO NOTHING`, extension.Event{Type: "module.stopped"}
	} else if err := CheckDataComplete(ctx, tx, module); err != nil {
		return err
	}
	changed, err := tx.Exec(ctx, sql, module)
	if err != nil {
		return fmt.Errorf("record whether module %s is stopped: %w", module, err)
	}
	if changed.RowsAffected() == 0 {
		return nil
	}
	if stopped {
		if err := retainRoutes(ctx, tx, module); err != nil {
			return err
		}
	}
	event.Subject = extension.Resource{Type: "module", ID: module}
	if err := c.Events.Publish(ctx, tx, event); err != nil {
		return err
	}
	return scheduleRecomposeByQuery(ctx, c, tx, `SELECT node FROM mesh.assignments WHERE module = $1`, module)
}

// checkCanStop refuses to stop a module that Mesh needs in order to start it again.
func checkCanStop(ctx context.Context, q Queryer, module string) error {
	mesh, err := Mesh(ctx, q)
	if err != nil {
		return err
	}
	if ownmodules.Essential.Includes(module) || slices.ContainsFunc(mesh.InUse, func(u compose.InUse) bool { return u.Module == module }) {
		return &api.Error{
			Code: api.CodeConflict, Message: "cannot stop " + module + ": the mesh itself needs it",
			Remedy: "mesh restart " + module + " restarts it",
		}
	}
	return nil
}
