package secrets

import (
	"context"
	"maps"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// RevertConfig takes a module's config from one revision back to another. Variables that have been set or unset since the
// revision from stay as they are. The caller must lock the assignments, and recomposes the nodes.
func RevertConfig(ctx context.Context, tx pgx.Tx, module string, from, to int) error {
	if from == to {
		return nil
	}
	revision, err := inventory.CurrentConfig(ctx, tx, module)
	if err != nil {
		return err
	}
	current, err := readConfig(ctx, tx, module, revision)
	if err != nil {
		return err
	}
	base, err := VariableIDs(ctx, tx, module, from)
	if err != nil {
		return err
	}
	target, err := readConfig(ctx, tx, module, to)
	if err != nil {
		return err
	}
	merged := maps.Clone(target)
	for name := range base {
		if _, isSet := current[name]; !isSet {
			delete(merged, name)
		}
	}
	for name, variable := range current {
		if variable.ID != base[name] {
			merged[name] = variable
		}
	}
	if maps.EqualFunc(merged, target, func(a, b storedVariable) bool { return a.ID == b.ID }) {
		return inventory.SelectConfig(ctx, tx, module, to) // a new revision would count as a new version
	}
	return storeConfig(ctx, tx, module, merged)
}
