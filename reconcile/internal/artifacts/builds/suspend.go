package builds

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// suspendOrResumeModule suspends or resumes a module, according to in.Suspended. `mesh build --behind` skips a
// suspended module, but the module can still be built by name.
func (b *Builds) suspendOrResumeModule(ctx context.Context, tx pgx.Tx, caller string, in api.ModuleSuspendIn) error {
	if !in.Suspended {
		changed, err := SuspendModule(ctx, tx, caller, in)
		if err == nil && !changed {
			err = &api.Error{Code: api.CodeConflict, Message: "module " + in.Module + " is not suspended", Remedy: "mesh why " + in.Module}
		}
		return err
	}
	f, err := b.loadModules(ctx, tx)
	if err != nil {
		return err
	}
	if f.modules[in.Module] == nil {
		return &api.Error{Code: api.CodeNotFound, Message: "there is no module " + in.Module, Remedy: "mesh status"}
	}
	_, err = SuspendModule(ctx, tx, caller, in)
	return err
}

// SuspendModule suspends or resumes a module and reports whether its state changed. The module need not exist
// yet.
func SuspendModule(ctx context.Context, tx pgx.Tx, caller string, in api.ModuleSuspendIn) (changed bool, err error) {
	text, arguments := `DELETE FROM mesh.suspended_modules WHERE module = $1`, []any{in.Module}
	if in.Suspended {
		text = `INSERT INTO mesh.suspended_modules (module, suspended_by) VALUES ($1, $2) ON CONFLICT DO NOTHING`
		arguments = append(arguments, caller)
	}
	tag, err := tx.Exec(ctx, text, arguments...)
	if err != nil {
		return false, fmt.Errorf("suspend or resume module %s: %w", in.Module, err)
	}
	return tag.RowsAffected() > 0, nil
}

// SuspendedModules returns the modules that are suspended individually rather than through their repository.
func SuspendedModules(ctx context.Context, q inventory.Queryer) ([]string, error) {
	return store.Rows(ctx, q, pgx.RowTo[string], "read suspended modules", `SELECT module FROM mesh.suspended_modules ORDER BY module`)
}

// markSuspendedModules records in f which modules an operator has suspended individually. If a module's
// repository is suspended too, the module's own suspension is the one reported, because resuming the
// repository alone would not resume the module.
func markSuspendedModules(ctx context.Context, q inventory.Queryer, f *moduleIndex) error {
	rows, err := q.Query(ctx, `SELECT module, suspended_by, suspended_at FROM mesh.suspended_modules`)
	if err != nil {
		return fmt.Errorf("read suspended modules: %w", err)
	}
	var module, by string
	var at time.Time
	_, err = pgx.ForEachRow(rows, []any{&module, &by, &at}, func() error {
		if m := f.modules[module]; m != nil {
			m.source.Suspended = fmt.Sprintf("suspended by %s on %s", by, at.UTC().Format(time.DateOnly))
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("read suspended modules: %w", err)
	}
	return nil
}
