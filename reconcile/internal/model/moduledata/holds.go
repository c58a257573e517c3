package moduledata

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/queue"
)

// Hold gives one run the exclusive right to change some modules.
type Hold struct {
	Run          string `json:"run"`
	Kind         string `json:"kind"`          // [api.RunRestore], [api.RunMove], [Removal] or [UnfinishedRemoval]
	Owner        string `json:"owner"`         // the module that the run was requested for
	AfterRelease int64  `json:"after_release"` // releases with a higher ID wait for the hold
}

// String describes the run for display.
func (h Hold) String() string { return "the " + h.Kind + " of " + h.Owner }

// Entry returns the hold's entry in the queue of each of its modules.
func (h Hold) Entry() queue.Entry {
	entry := queue.Entry{Number: queue.Number{Release: h.AfterRelease, Offset: 1}, Kind: queue.DataChange, Phase: queue.Running, Name: h.String()}
	if h.IsRemoval() {
		entry.Kind = queue.Removal
	}
	if h.Kind == UnfinishedRemoval {
		entry.Phase = queue.Failed
	}
	return entry
}

// Remedy tells an operator how to end the hold.
func (h Hold) Remedy() string {
	switch h.Kind {
	case Removal:
		return "wait for it, or run mesh cancel " + h.Owner
	case UnfinishedRemoval:
		return fmt.Sprintf("its data may be partly deleted: finish with mesh rm %s --delete-data, or accept what is left with mesh backup adopt %[1]s", h.Owner)
	}
	return "wait for it, or run mesh backup cancel " + h.Owner
}

// Refusal returns the error for a request that would change a held module.
func (h Hold) Refusal(module string) error {
	return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("cannot change %s during %s", module, h), Remedy: h.Remedy()}
}

// Take holds modules until [Release] is called for the run. It fails if one of them is already held. The caller has
// locked the assignments.
func (h Hold) Take(ctx context.Context, tx pgx.Tx, modules []string) error {
	if _, err := tx.Exec(ctx, `SELECT pg_advisory_xact_lock(hashtext('mesh.module_holds'))`); err != nil {
		return fmt.Errorf("lock the holds: %w", err)
	}
	if err := CheckNotHeld(ctx, tx, modules...); err != nil {
		return err
	}
	return store.Exec(ctx, tx, "hold the modules of "+h.String(), `
INSERT INTO mesh.module_holds (module, run, kind, owner, after_release) SELECT DISTINCT unnest($1::text[]), $2, $3, $4, $5::bigint`,
		modules, h.Run, h.Kind, h.Owner, h.AfterRelease)
}

// Release ends the holds of runs.
func Release(ctx context.Context, tx pgx.Tx, runs ...string) error {
	return store.Exec(ctx, tx, "release the modules of a restore or move", `DELETE FROM mesh.module_holds WHERE run = ANY($1)`, runs)
}

// Holds returns the hold on each module that has one.
func Holds(ctx context.Context, q extension.Queryer) (byModule map[string]Hold, err error) {
	return store.Value[map[string]Hold](ctx, q, "list the modules that are being restored, moved or removed",
		`SELECT coalesce(jsonb_object_agg(module, to_jsonb(h)), '{}') FROM mesh.module_holds h`)
}

// AsHolder returns a copy of c with which the modules that a run holds can be changed.
func AsHolder(c *extension.Context, run string) *extension.Context {
	holder := *c
	holder.Parent.Holder = run
	return &holder
}

// CheckNotHeld returns a conflict if one of the modules is held. Otherwise none can be held until tx ends. A caller that
// locks the assignments must do so first.
func CheckNotHeld(ctx context.Context, tx pgx.Tx, modules ...string) error {
	return CheckNotHeldByOthers(ctx, tx, "", modules...)
}

// CheckNotHeldByOthers is like [CheckNotHeld], but accepts the holds of one run; see [AsHolder].
func CheckNotHeldByOthers(ctx context.Context, tx pgx.Tx, run string, modules ...string) error {
	if _, err := tx.Exec(ctx, `SELECT pg_advisory_xact_lock_shared(hashtext('mesh.module_holds'))`); err != nil {
		return fmt.Errorf("lock the holds: %w", err)
	}
	holds, err := Holds(ctx, tx)
	if err != nil {
		return err
	}
	for _, module := range modules {
		if hold, held := holds[module]; held && hold.Run != run {
			return hold.Refusal(module)
		}
	}
	return nil
}
