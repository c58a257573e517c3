package state

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// Extension returns the extension to register with the controller.
func Extension() extension.Extension {
	return extension.Extension{
		Name:      "state",
		Requires:  []string{"inventory", "builds", "capacity"},
		Catalog:   extension.Catalog{Actions: []string{api.StateExport.Action, api.StateApply.Action}},
		SelfCheck: checkWatchedMeshJSON,
		API: func(*extension.Context) []extension.Method {
			return []extension.Method{
				extension.Handle(api.StateExport, extension.Options{}, func(ctx context.Context, c *extension.MethodContext, _ api.None) (api.StateExportOut, error) {
					current, err := readCurrentMeshConfig(ctx, c.Context, c.Tx)
					if err != nil {
						return api.StateExportOut{}, err
					}
					text, err := current.toMeshDocument().Text()
					return api.StateExportOut{Document: text}, err
				}),
				extension.Handle(api.StatePlan, extension.Options{}, planMeshDocument),
				extension.Handle(api.StateApply, extension.Options{}, handleStateApplyRequest),
			}
		},
	}
}

// planMeshDocument previews the changes that a mesh.json would make, by applying it in a savepoint and
// rolling back.
func planMeshDocument(ctx context.Context, c *extension.MethodContext, in api.StateIn) (api.StateOut, error) {
	tx, err := c.Tx.Begin(ctx)
	if err != nil {
		return api.StateOut{}, fmt.Errorf("open database savepoint for a dry run of mesh.json: %w", err)
	}
	out, err := applyMeshJSON(ctx, c, tx, in)
	return out, errors.Join(err, tx.Rollback(ctx))
}

func handleStateApplyRequest(ctx context.Context, c *extension.MethodContext, in api.StateApplyIn) (api.StateOut, error) {
	out, err := applyMeshJSON(ctx, c, c.Tx, in.StateIn)
	if err != nil {
		return out, err
	}
	if len(out.Missing) > 0 {
		names := make([]string, len(out.Missing))
		for i, missing := range out.Missing {
			names[i] = missing.Message
		}
		return out, &api.Error{Code: api.CodeBlocked, Message: strings.Join(names, "; "), Remedy: out.Missing[0].Remedy}
	}
	if out.Hash != in.Hash {
		return out, &api.Error{
			Code: api.CodeConflict, Message: "the mesh changed after the plan was shown; nothing was applied", Remedy: "review the new plan and apply again",
		}
	}
	return out, nil
}

// applyMeshJSON updates the mesh to match a mesh.json. It changes nothing if the file refers to a node,
// module or manifest that does not exist.
func applyMeshJSON(ctx context.Context, c *extension.MethodContext, tx pgx.Tx, in api.StateIn) (api.StateOut, error) {
	desired, err := loadRequestedMeshJSON(ctx, tx, in)
	if err != nil {
		return api.StateOut{}, err
	}
	if err := lockAssignmentsAndNodes(ctx, tx); err != nil {
		return api.StateOut{}, err
	}
	current, err := readCurrentMeshConfig(ctx, c.Context, tx)
	if err != nil {
		return api.StateOut{}, err
	}
	changes := computeChanges(current, *desired)
	out := api.StateOut{Changes: changes.summary}
	if out.Hash, err = hashPlan(changes.summary, in.Prune); err != nil {
		return out, err
	}
	if out.Missing, err = findMissingReferences(ctx, c.Context, tx, current, *desired, changes); err != nil || len(out.Missing) > 0 {
		return out, err
	}
	before, err := nodesByModule(ctx, tx)
	if err != nil {
		return out, err
	}
	for i := range changes.place {
		changes.place[i].RelocateStateful = in.RelocateStateful
	}
	if out.Notes, err = changes.applyChanges(ctx, c, tx, in.Prune); err != nil || in.RelocateStateful {
		return out, err
	}
	return out, refuseStatefulMoves(ctx, tx, before)
}

func hashPlan(changes []api.StateChange, prune bool) (string, error) {
	text, err := schema.Canonical(struct {
		Changes []api.StateChange `json:"changes"`
		Prune   bool              `json:"prune"`
	}{changes, prune})
	return schema.Digest(text), err
}
