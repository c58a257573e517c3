package builds

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// States of an unfinished build. A finished build reports its outcome as its state.
const (
	stateQueued     = "queued"
	stateRunning    = "running"
	stateCancelling = "cancelling"
)

const buildColumns = `id, repository, path, ref, module, outcome, result, digest, commit, noticed_commit,
  noticed_tree <> '' AND tree <> '' AND tree <> noticed_tree, builder, requested_at, started_at, ended_at, cancelled_at IS NOT NULL,
  purpose = 'candidate', coalesce(job->'promote'->>'environment', '')`

func scanBuild(row pgx.CollectableRow) (api.Build, error) {
	var b api.Build
	var result []byte
	var started, ended *time.Time
	var cancelled bool
	err := row.Scan(&b.ID, &b.Repository, &b.Path, &b.Ref, &b.Module, &b.State, &result, &b.Digest, &b.Commit, &b.Noticed, &b.Moved, &b.Builder,
		&b.Requested, &started, &ended, &cancelled, &b.Candidate, &b.PromotedFrom)
	if err != nil {
		return b, err
	}
	if b.PromotedFrom != "" { // the noticed commit is the one that the promotion replaces
		b.Noticed = ""
		b.Moved = false
	}
	if started != nil {
		b.Started = *started
	}
	if ended != nil {
		b.Ended = *ended
	}
	switch {
	case b.State == "" && cancelled:
		b.State = stateCancelling
	case b.State == "" && started != nil:
		b.State = stateRunning
	case b.State == "":
		b.State = stateQueued
	}
	if len(result) > 0 {
		var r schema.Result
		if err := json.Unmarshal(result, &r); err != nil {
			return b, fmt.Errorf("decode result of build %s: %w", b.ID, err)
		}
		b.Error, b.Phases, b.Reproducible, b.Provenance = r.Error, r.Phases, r.Reproducible, r.Provenance
	}
	return b, nil
}

func queryBuilds(ctx context.Context, q inventory.Queryer, where string, args ...any) ([]api.Build, error) {
	return store.Rows(ctx, q, scanBuild, "query builds", `SELECT `+buildColumns+` FROM mesh.builds `+where, args...)
}

func listBuilds(ctx context.Context, c *extension.MethodContext, in api.BuildListIn) (api.BuildListOut, error) {
	if in.Offset < 0 {
		return api.BuildListOut{}, &api.Error{Code: api.CodeInvalidInput, Message: fmt.Sprintf("offset %d must not be negative", in.Offset)}
	}
	limit, modules := min(cmp.Or(max(in.Limit, 0), api.DefaultPageSize), math.MaxInt32-1), c.Scope.IDs("module")
	if in.Module != "" {
		modules = []string{in.Module}
	}
	builds, err := queryBuilds(ctx, c.Tx, `
WHERE $1::text[] IS NULL OR module = ANY($1) ORDER BY requested_at DESC, id OFFSET $2 LIMIT $3`, modules, in.Offset, limit+1)
	if err != nil {
		return api.BuildListOut{}, err
	}
	out := api.BuildListOut{Builds: builds[:min(len(builds), limit)], More: len(builds) > limit}
	if err := LocateInQueue(ctx, c.Tx, c.Scope, pointersTo(out.Builds)); err != nil {
		return out, err
	}
	var hashes []string
	for _, build := range out.Builds {
		hashes = append(hashes, build.Commit, build.Noticed)
	}
	out.Commits, err = Commits(ctx, c.Tx, hashes)
	return out, err
}

// findBuild looks up name as a build ID, then as a module name, then as a unique ID prefix. For a module it
// returns the newest build, favouring unfinished ones if preferPending is set. Builds outside the scope are not found.
func findBuild(ctx context.Context, q inventory.Queryer, scope extension.Scope, name string, preferPending bool) (api.Build, error) {
	if name == "" {
		return api.Build{}, &api.Error{Code: api.CodeInvalidInput, Message: "a build ID or module name is required", Remedy: "mesh builds lists them"}
	}
	modules := scope.IDs("module")
	found, err := queryBuilds(ctx, q, `
WHERE (id = $1 OR module = $1) AND ($3::text[] IS NULL OR module = ANY($3))
ORDER BY id = $1 DESC, $2 AND outcome = '' DESC, requested_at DESC, id LIMIT 1`, name, preferPending, modules)
	if err != nil {
		return api.Build{}, err
	}
	if len(found) == 1 {
		return found[0], nil
	}
	found, err = queryBuilds(ctx, q, `WHERE starts_with(id, $1) AND ($2::text[] IS NULL OR module = ANY($2)) ORDER BY id LIMIT 2`, name, modules)
	switch {
	case err != nil:
		return api.Build{}, err
	case len(found) == 0:
		return api.Build{}, &api.Error{
			Code: api.CodeNotFound, Message: fmt.Sprintf("there is no build %s, and no module of that name was ever built", name),
			Remedy: "mesh builds lists them",
		}
	case len(found) > 1:
		return api.Build{}, &api.Error{Code: api.CodeInvalidInput, Message: fmt.Sprintf("build ID prefix %s is ambiguous", name), Remedy: "mesh builds lists them"}
	}
	return found[0], nil
}

func showBuild(ctx context.Context, c *extension.MethodContext, in api.BuildShowIn) (api.BuildShowOut, error) {
	var out api.BuildShowOut
	var err error
	if out.Build, err = findBuild(ctx, c.Tx, c.Scope, in.ID, in.Open); err != nil {
		return out, err
	}
	if err := LocateInQueue(ctx, c.Tx, c.Scope, []*api.Build{&out.Build}); err != nil {
		return out, err
	}
	var document []byte
	err = c.Tx.QueryRow(ctx, `SELECT log, artifacts FROM mesh.builds WHERE id = $1`, out.Build.ID).Scan(&out.Log, &document)
	if err != nil {
		return out, fmt.Errorf("read the log and artifacts of build %s: %w", out.Build.ID, err)
	}
	if len(document) > 0 {
		err = json.Unmarshal(document, &out.Artifacts)
	}
	return out, err
}

// Last returns the most recently requested build of a module that is not a candidate, or nil.
func (b *Builds) Last(ctx context.Context, q inventory.Queryer, module string) (*api.Build, error) {
	found, err := queryBuilds(ctx, q, `WHERE module = $1 AND purpose <> 'candidate' ORDER BY requested_at DESC LIMIT 1`, module)
	if err != nil || len(found) == 0 {
		return nil, err
	}
	return &found[0], nil
}

// FindByPrefix returns the builds whose commit, manifest digest or ID starts with a hex prefix. It returns at most 100,
// newest first.
func (b *Builds) FindByPrefix(ctx context.Context, q inventory.Queryer, prefix string) ([]api.Build, error) {
	return queryBuilds(ctx, q, `
WHERE starts_with(commit, $1) OR starts_with(digest, 'sha256:' || $1) OR starts_with(id, $1) ORDER BY requested_at DESC LIMIT 100`, prefix)
}

// SourceOf returns the repository, path and commit that a module manifest was built from. prefix is the start
// of the manifest's digest. SourceOf uses the newest matching build, and returns nil if there is none. It
// implements [extension.Builds].
func (*Builds) SourceOf(ctx context.Context, q extension.Queryer, module, prefix string) (*schema.Source, error) {
	var source schema.Source
	err := q.QueryRow(ctx, `
SELECT repository, path, commit FROM mesh.builds WHERE module = $1 AND starts_with(digest, $2) ORDER BY requested_at DESC LIMIT 1`,
		module, prefix).Scan(&source.Repository, &source.Path, &source.Commit)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("find the build that produced manifest %s of module %s: %w", prefix, module, err)
	}
	return &source, nil
}
