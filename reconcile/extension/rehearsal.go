package extension

import (
	"context"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
)

// IsRehearsal reports whether the mesh is a copy that was recovered beside the original; see [Restore.Rehearsal].
func IsRehearsal(ctx context.Context, q Queryer) (bool, error) {
	return store.Value[bool](ctx, q, "check whether the mesh is a rehearsal",
		`SELECT coalesce((SELECT (details->'rehearsal')::boolean FROM mesh.restores ORDER BY epoch DESC LIMIT 1), false)`)
}

// IsRehearsal is the result of the function [IsRehearsal] when the host was initialised. Only a restore changes it.
func (h *Host) IsRehearsal() bool { return h.rehearsal.Load() }

// RehearsalError is the refusal of what a rehearsal never does, such as "admits no other node".
func RehearsalError(rule string) *api.Error {
	return &api.Error{
		Code: api.CodeConflict, Message: "this mesh is a rehearsal, which " + rule,
		Remedy: "use production's context; or, to recover the mesh, run mesh-genesis uninstall on this server, and recover without --rehearse",
	}
}
