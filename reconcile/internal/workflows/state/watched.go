package state

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/schema"
)

// Watched compares the mesh with the mesh.json in the repository selected by `mesh repo state`. It returns
// nil if no repository is selected.
func Watched(ctx context.Context, c *extension.Context) (*api.StateWatched, error) {
	file, err := builds.ReadMeshFile(ctx, c.Store)
	if err != nil || file == nil {
		return nil, err
	}
	out := &api.StateWatched{Repository: file.Repository, Commit: file.Commit, Error: file.Error, Unused: file.Others}
	if file.Error != "" {
		return out, nil
	}
	desired, err := decodeMeshFile(file)
	if refusal, ok := errors.AsType[*api.Error](err); ok { // an older catalogue checks the encrypted files less strictly
		out.Error = refusal.Message
		return out, nil
	}
	if err != nil {
		return nil, err
	}
	return out, c.Transact(ctx, func(tx pgx.Tx) error {
		changes, err := compareWith(ctx, &extension.MethodContext{Context: c, Tx: tx, Caller: unrestricted("")}, desired)
		if err != nil {
			return err
		}
		out.Differences = len(changes.summary) + len(changes.managed.waiting)
		for _, change := range changes.summary {
			if change.Action == api.StateRemove {
				out.Removals++
			}
		}
		return nil
	})
}

func compareWith(ctx context.Context, c *extension.MethodContext, desired *document) (changeSet, error) {
	v, err := readView(ctx, c)
	if err != nil {
		return changeSet{}, err
	}
	return v.compare(ctx, desired)
}

func listDifferences(ctx context.Context, c *extension.MethodContext, _ api.None) (out api.StateOut, _ error) {
	desired, err := loadRequestedMeshJSON(ctx, c, api.StateIn{Behind: true})
	if _, refused := errors.AsType[*api.Error](err); refused { // the message can quote the entries of other modules
		return out, &api.Error{Code: api.CodeNotFound, Message: "no valid mesh.json is watched", Remedy: "mesh behind"}
	}
	if err != nil {
		return out, err
	}
	changes, err := compareWith(ctx, c, desired)
	if err != nil {
		return api.StateOut{}, err
	}
	out.Commit = desired.commit
	out.Changes = extension.KeepModules(c.Scope, changes.summary, func(change api.StateChange) string { return change.Module })
	return out, nil
}

// checkWatchedMeshJSON warns if the mesh.json in the repository selected by `mesh repo state` is unusable.
func checkWatchedMeshJSON(ctx context.Context, c *extension.Context) ([]api.Finding, error) {
	file, err := builds.ReadMeshFile(ctx, c.Store)
	if err != nil || file == nil || file.Error == "" {
		return nil, err
	}
	return []api.Finding{{
		Check: "state.unusable", Severity: extension.SeverityWarning, Message: "mesh.json of " + file.Repository + ": " + file.Error,
		Fix: "correct it and commit, or mesh repo state " + file.Repository + " --off",
	}}, nil
}

// decodeMeshFile decodes a mesh.json that the catalogue has already validated.
func decodeMeshFile(file *builds.MeshFile) (*document, error) {
	desired := &schema.Mesh{}
	if err := json.Unmarshal(file.Document, desired); err != nil {
		return nil, fmt.Errorf("decode mesh.json from repository %s: %w", file.Repository, err)
	}
	d, err := newDocument(desired, file.Encrypted)
	if err != nil {
		return nil, err
	}
	d.commit = file.Commit
	d.origin = watchedOrigin(file.Repository)
	return d, nil
}

// loadCurrentMeshJSON is like [loadRequestedMeshJSON], but refuses a watched file whose repository may have a newer one.
func loadCurrentMeshJSON(ctx context.Context, c *extension.MethodContext, in api.StateIn) (*document, error) {
	desired, err := loadRequestedMeshJSON(ctx, c, in)
	if err != nil {
		return nil, err
	}
	if !in.Behind || c.Parent.Part != nil {
		return desired, nil
	}
	repositories, err := builds.Repositories(ctx, c.Tx)
	if err != nil {
		return nil, err
	}
	for _, r := range repositories {
		hasFailed := r.Message != "" && r.State != catalogue.StateOK && !isSuspended(r)
		if hasFailed && watchedOrigin(r.URL) == desired.origin {
			return nil, &api.Error{
				Code: api.CodeConflict, Message: "cannot read the newest mesh.json of " + r.URL + ": " + r.State,
				Remedy: "mesh repo ls shows the cause; to apply the file of a checkout: mesh apply -f mesh.json",
			}
		}
	}
	return desired, nil
}

// watchedOrigin returns the [api.StateIn.Origin] of a repository's mesh.json.
func watchedOrigin(url string) string { return repositoryKey(url) + "/mesh.json" }

// loadRequestedMeshJSON returns the mesh.json included in the request. If in.Behind is set, it instead loads
// mesh.json from the repository that the operator selected with `mesh repo state`.
func loadRequestedMeshJSON(ctx context.Context, c *extension.MethodContext, in api.StateIn) (*document, error) {
	if part := c.Parent.Part; part != nil {
		return filePart(*part).load()
	}
	if !in.Behind {
		desired, err := schema.ParseMesh(in.File, in.Document)
		if err != nil {
			return nil, &api.Error{Code: api.CodeInvalidInput, Message: err.Error()}
		}
		d, err := newDocument(desired, in.Encrypted)
		if err != nil {
			return nil, err
		}
		d.origin = in.Origin
		return d, nil
	}
	file, err := builds.ReadMeshFile(ctx, c.Tx)
	switch {
	case err != nil:
		return nil, err
	case file == nil:
		return nil, &api.Error{
			Code: api.CodeNotFound, Message: "no state repository is set", Remedy: "select the repository that holds mesh.json: mesh repo state URL",
		}
	case file.Error != "":
		return nil, &api.Error{Code: api.CodeConflict, Message: file.Repository + ": " + file.Error, Remedy: "correct mesh.json and commit"}
	}
	return decodeMeshFile(file)
}
