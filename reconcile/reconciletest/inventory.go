package reconciletest

import (
	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// Assignments returns those of a module.
func (m *Mesh) Assignments(module string) []api.Assignment {
	m.T.Helper()
	list, err := inventory.AssignmentsTo(m.T.Context(), m.Pool, module)
	if err != nil {
		m.T.Fatal(err)
	}
	return list
}

// StoreAssignments stores assignments without checking them or composing their nodes.
func (m *Mesh) StoreAssignments(all []api.Assignment) {
	m.Transact(func(tx pgx.Tx) error {
		for _, a := range all {
			a.Origin = inventory.OriginHand
			if err := inventory.PutAssignment(m.T.Context(), tx, a); err != nil {
				return err
			}
		}
		return nil
	})
}

// RecordImageFacts stores what a build has found out about its images.
func (m *Mesh) RecordImageFacts(result schema.Result) {
	m.Transact(func(tx pgx.Tx) error { return inventory.RecordImageFacts(m.T.Context(), tx, result) })
}

// RegistryInUse returns the registry that declarations point to, or nil.
func (m *Mesh) RegistryInUse() *reconcile.Registry {
	m.T.Helper()
	used, err := inventory.RegistryInUse(m.T.Context(), m.Pool)
	if err != nil {
		m.T.Fatal(err)
	}
	return used
}
