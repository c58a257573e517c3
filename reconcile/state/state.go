// Package state is the extension that gives what people decided about the mesh as one document,
// a mesh.json, and makes the mesh what such a document says.
//
// The document holds decisions alone: which repositories are watched, how nodes are labelled, what
// is assigned by hand, what nodes are chosen for, which modules are suspended. What follows from those, as a database that is
// brought along, and what genesis laid, is not in it and is never taken away for not being in it.
// Nor is anything secret.
//
// A plan is made by doing what it says in a savepoint that is rolled back, so that it is refused for
// whatever applying it would be refused for. It is applied if it still comes out the same, in one
// transaction. Nodes come to be behind by it; nothing is pushed.
//
// The document may stand in a watched repository that an operator named. A commit there changes
// nothing by itself: the mesh is then said to differ, until somebody applies it.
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

// Extension is what the controller registers.
func Extension() extension.Extension {
	return extension.Extension{
		Name:      "state",
		Requires:  []string{"inventory", "builds", "capacity"},
		Catalog:   extension.Catalog{Actions: []string{api.StateExport.Action, api.StateApply.Action}},
		SelfCheck: selfCheck,
		API: func(*extension.Context) []extension.Method {
			return []extension.Method{
				extension.Handle(api.StateExport, extension.Options{}, func(ctx context.Context, c *extension.MethodContext, _ api.None) (api.StateExportOut, error) {
					now, err := read(ctx, c.Context, c.Tx)
					if err != nil {
						return api.StateExportOut{}, err
					}
					text, err := now.document().Text()
					return api.StateExportOut{Document: text}, err
				}),
				extension.Handle(api.StatePlan, extension.Options{}, plan),
				extension.Handle(api.StateApply, extension.Options{}, apply),
			}
		},
	}
}

// plan does what the document says and takes it back.
func plan(ctx context.Context, c *extension.MethodContext, in api.StateIn) (api.StateOut, error) {
	tx, err := c.Tx.Begin(ctx)
	if err != nil {
		return api.StateOut{}, fmt.Errorf("begin plan: %w", err)
	}
	out, err := change(ctx, c, tx, in)
	return out, errors.Join(err, tx.Rollback(ctx))
}

func apply(ctx context.Context, c *extension.MethodContext, in api.StateApplyIn) (api.StateOut, error) {
	out, err := change(ctx, c, c.Tx, in.StateIn)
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
		return out, &api.Error{Code: api.CodeConflict, Message: "the mesh changed after the plan was shown; nothing was applied", Remedy: "look at the new plan"}
	}
	return out, nil
}

// change makes the mesh what a document says, unless something that it names is missing.
func change(ctx context.Context, c *extension.MethodContext, tx pgx.Tx, in api.StateIn) (api.StateOut, error) {
	wanted, err := document(ctx, tx, in)
	if err != nil {
		return api.StateOut{}, err
	}
	if err := hold(ctx, tx); err != nil {
		return api.StateOut{}, err
	}
	now, err := read(ctx, c.Context, tx)
	if err != nil {
		return api.StateOut{}, err
	}
	differs := compare(now, *wanted)
	out := api.StateOut{Changes: differs.told}
	if out.Hash, err = hash(differs.told, in.Prune); err != nil {
		return out, err
	}
	if out.Missing, err = missing(ctx, tx, now, *wanted, differs); err != nil || len(out.Missing) > 0 {
		return out, err
	}
	before, err := locations(ctx, tx)
	if err != nil {
		return out, err
	}
	for i := range differs.place {
		differs.place[i].RelocateStateful = in.RelocateStateful
	}
	if out.Notes, err = differs.apply(ctx, c, tx, in.Prune); err != nil || in.RelocateStateful {
		return out, err
	}
	return out, refuseRelocations(ctx, tx, before)
}

func hash(changes []api.StateChange, prune bool) (string, error) {
	text, err := schema.Canonical(struct {
		Changes []api.StateChange `json:"changes"`
		Prune   bool              `json:"prune"`
	}{changes, prune})
	return schema.Digest(text), err
}
