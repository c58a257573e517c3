package operations

import (
	"context"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/protection"
	"github.com/mesh-control/mesh/reconcile/internal/model/routeconditions"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
)

// moduleInputs holds everything that an [api.DeployChange] can alter, without secret values.
type moduleInputs struct {
	Config     int                          `json:"config,omitempty"`     // the revision
	Domains    map[string]api.Domain        `json:"domains,omitempty"`    // by host name
	Passwords  map[string]api.RouteSelector `json:"passwords,omitempty"`  // by ID
	Conditions map[string]bool              `json:"conditions,omitempty"` // by ID
}

func readInputs(ctx context.Context, q extension.Queryer, module string) (moduleInputs, error) {
	mesh, err := inventory.MeshOf(ctx, q, "")
	if err != nil {
		return moduleInputs{}, err
	}
	passwords, err := inventory.RoutePasswords(ctx, q)
	if err != nil {
		return moduleInputs{}, err
	}
	inputs := moduleInputs{Config: mesh.Configs[module], Domains: map[string]api.Domain{}, Passwords: map[string]api.RouteSelector{}}
	for _, domain := range mesh.Domains[module] {
		inputs.Domains[domain.Host] = domain
	}
	for _, password := range passwords {
		if password.Target == module && !password.Previews {
			inputs.Passwords[password.ID] = password.RouteSelector
		}
	}
	inputs.Conditions = map[string]bool{}
	for _, e := range mesh.Protections.Entries {
		if e.Target == module && !e.Previews && !e.Removed && (e.Opens || e.Kind() != protection.Password) {
			inputs.Conditions[e.ID] = true
		}
	}
	return inputs, nil
}

// appliedChange is the effect of an [api.DeployChange]. Replacing a password has none, because that needs no release.
type appliedChange struct {
	Before moduleInputs `json:"before"`
	After  moduleInputs `json:"after"`
}

// recordChange runs change, and returns its effect on a module.
func recordChange(ctx context.Context, tx pgx.Tx, module string, change func(pgx.Tx) error) (*appliedChange, error) {
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return nil, err
	}
	before, err := readInputs(ctx, tx, module)
	if err != nil {
		return nil, err
	}
	if err := change(tx); err != nil {
		return nil, err
	}
	after, err := readInputs(ctx, tx, module)
	return &appliedChange{Before: before, After: after}, err
}

func (a *appliedChange) isEmpty() bool {
	return a.Before.Config == a.After.Config && maps.Equal(a.Before.Domains, a.After.Domains) && maps.Equal(a.Before.Passwords, a.After.Passwords) &&
		maps.Equal(a.Before.Conditions, a.After.Conditions)
}

// undo reverses the change, and leaves the module's other pending changes alone.
func (a *appliedChange) undo(ctx context.Context, c *extension.Context, tx pgx.Tx, module string) error {
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return err
	}
	if err := secrets.RevertConfig(ctx, tx, module, a.After.Config, a.Before.Config); err != nil {
		return err
	}
	for _, added := range difference(a.After.Domains, a.Before.Domains) {
		if err := inventory.RemoveDomain(ctx, c, tx, added); err != nil {
			return err
		}
	}
	for _, removed := range difference(a.Before.Domains, a.After.Domains) {
		if err := inventory.UndoRemoveDomain(ctx, c, tx, removed); err != nil {
			return err
		}
	}
	for _, added := range difference(a.After.Passwords, a.Before.Passwords) {
		if _, err := inventory.UnprotectRoutes(ctx, c, tx, added); err != nil {
			return err
		}
	}
	for removed := range difference(a.Before.Passwords, a.After.Passwords) {
		if err := inventory.RestorePassword(ctx, c, tx, removed); err != nil {
			return err
		}
	}
	added := slices.Collect(maps.Keys(difference(a.After.Conditions, a.Before.Conditions)))
	removed := slices.Collect(maps.Keys(difference(a.Before.Conditions, a.After.Conditions)))
	if err := routeconditions.Undo(ctx, tx, added, removed); err != nil {
		return err
	}
	return inventory.InvalidateUsers(ctx, c, tx, module)
}

// difference returns the entries of a that b lacks, or has with another value.
func difference[V comparable](a, b map[string]V) map[string]V {
	entries := maps.Clone(a)
	maps.DeleteFunc(entries, func(key string, value V) bool { return b[key] == value })
	return entries
}
