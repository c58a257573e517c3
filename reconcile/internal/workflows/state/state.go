package state

import (
	"context"
	"embed"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/internal/project/sopsfile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/schema"
)

//go:embed migrations/*.sql
var migrations embed.FS

// Extension returns the extension to register with the controller.
func Extension() extension.Extension {
	return extension.Extension{
		Name:       "state",
		Requires:   []string{"inventory", "builds", "capacity", "secrets", "iam", "events", "data-backups"},
		Migrations: extension.Migrations(migrations, "state"),
		Catalog:    extension.Catalog{Actions: []string{api.StateExportAll.Action, api.StateApply.Action}},
		SelfCheck:  checkWatchedMeshJSON,
		API: func(*extension.Context) []extension.Method {
			return []extension.Method{
				extension.Handle(api.StateExportAll, extension.Options{}, func(ctx context.Context, c *extension.MethodContext, _ api.None) (api.StateExportOut, error) {
					v, err := readView(ctx, c)
					if err != nil {
						return api.StateExportOut{}, err
					}
					return v.export(ctx)
				}),
				extension.Handle(api.StateDifferences, extension.Options{Filtered: true}, listDifferences),
				extension.Handle(api.StatePlan, extension.Options{}, planMeshDocument),
				extension.Handle(api.StateApply, extension.Options{}, handleStateApplyRequest),
			}
		},
	}
}

// planMeshDocument previews the changes that a mesh.json would make, by applying it in a savepoint and
// rolling back.
func planMeshDocument(ctx context.Context, c *extension.MethodContext, in api.StateIn) (api.StateOut, error) {
	desired, err := loadCurrentMeshJSON(ctx, c, in)
	if err != nil {
		return api.StateOut{}, err
	}
	tx, err := c.Tx.Begin(ctx)
	if err != nil {
		return api.StateOut{}, fmt.Errorf("open database savepoint for a dry run of mesh.json: %w", err)
	}
	out, err := applyMeshJSON(ctx, &extension.MethodContext{Context: c.Context, Tx: tx, Caller: c.Caller}, desired, api.StateApplyIn{StateIn: in}, true)
	return out, errors.Join(err, tx.Rollback(ctx))
}

// Rehearse is like the method [api.StatePlan], but leaves the changes in c.Tx, with random secret values. It checks no permission
// to write, so the caller must roll the transaction back.
func Rehearse(ctx context.Context, c *extension.MethodContext, file *builds.MeshFile, prune bool) (api.StateOut, error) {
	desired, err := decodeMeshFile(file)
	if err != nil {
		return api.StateOut{}, err
	}
	return applyMeshJSON(ctx, c, desired, api.StateApplyIn{Prune: prune}, true)
}

func handleStateApplyRequest(ctx context.Context, c *extension.MethodContext, in api.StateApplyIn) (api.StateOut, error) {
	desired, err := loadCurrentMeshJSON(ctx, c, in.StateIn)
	if err != nil {
		return api.StateOut{}, err
	}
	out, err := applyMeshJSON(ctx, c, desired, in, false)
	if err != nil {
		return out, err
	}
	return out, MissingError(out)
}

var errPlanChanged = &api.Error{
	Code: api.CodeConflict, Message: "the mesh changed after the plan was shown; nothing was applied", Remedy: "review the new plan and apply again",
}

// applyMeshJSON updates the mesh to match a mesh.json. It changes nothing if the file refers to a node, module or manifest that
// does not exist. A dry run needs no hash, secret values or permission to write, and the caller must roll it back.
func applyMeshJSON(ctx context.Context, c *extension.MethodContext, desired *document, in api.StateApplyIn, dryRun bool) (out api.StateOut, _ error) {
	if err := lockAssignmentsAndNodes(ctx, c.Tx); err != nil {
		return out, err
	}
	v, err := readView(ctx, c)
	if err != nil {
		return out, err
	}
	if err := v.requireConfigReader(ctx, desired.Config); err != nil {
		return out, err
	}
	changes, err := v.compare(ctx, desired)
	if err != nil {
		return out, err
	}
	if out, err = describePlan(ctx, v, desired, changes, in.Prune); err != nil {
		return out, err
	}
	if len(out.Missing) > 0 || (desired.part.BeforeBuilds && len(out.Changes) > 0) {
		return out, nil
	}
	if out.Notes, err = changes.applyWithoutMovingData(ctx, c, in.StateIn); err != nil {
		return out, err
	}
	if !dryRun && out.Hash != in.Hash {
		return out, errPlanChanged
	}
	w := newWriter(v, desired.files, in.Values, dryRun)
	if err := w.apply(ctx, changes.managed, in.Prune); err != nil {
		return out, err
	}
	out.Notes = append(out.Notes, w.notes...)
	changes.owner.record(in.Prune, len(desired.part.Held) > 0)
	recorded, err := v.applied.store(ctx, c.Tx, desired.Mesh)
	if err != nil {
		return api.StateOut{}, err
	}
	out.Unrecorded = dryRun && recorded && v.mayApply
	if !dryRun {
		out.Encrypted = nil
	}
	return out, nil
}

func describePlan(ctx context.Context, v *view, desired *document, changes changeSet, prune bool) (api.StateOut, error) {
	out := api.StateOut{
		Changes: changes.summary, Commit: desired.commit, Kept: changes.kept, Waiting: changes.managed.waiting,
	}
	needed := slices.Collect(maps.Keys(changes.managed.needed))
	if desired.part.BeforeBuilds {
		needed = append(needed, changes.managed.neededLater...)
	}
	for _, reference := range sortedSet(needed) {
		out.Needed = append(out.Needed, desired.files.RequestFor(reference))
	}
	if v.mayApply {
		out.Encrypted = map[string][]byte{}
		for _, reference := range out.Needed {
			file, _ := sopsfile.Split(reference)
			out.Encrypted[file] = desired.files.Contents[file]
		}
	}
	text, err := schema.Canonical([]any{changes.summary, changes.managed.needed, prune})
	if err != nil {
		return out, err
	}
	out.Hash = schema.Digest(text)
	out.Missing, err = findMissingReferences(ctx, v.Context, v.Tx, v.current, desired.Mesh, changes)
	return out, err
}
