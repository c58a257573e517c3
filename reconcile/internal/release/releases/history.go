package releases

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
)

const (
	defaultListLimit = 20
	maxListLimit     = 1000
	maxListOffset    = 10_000
)

func list(ctx context.Context, c *extension.MethodContext, in api.ReleaseListIn) (out api.ReleaseListOut, err error) {
	if in.Offset < 0 || in.Offset > maxListOffset {
		return out, &api.Error{Code: api.CodeInvalidInput, Message: fmt.Sprintf("offset %d must be between 0 and %d", in.Offset, maxListOffset)}
	}
	// Releases and pushes are merged, so both are read from their start. One more shows whether there is another page.
	end := in.Offset + min(cmp.Or(max(in.Limit, 0), defaultListLimit), maxListLimit)
	var all []api.Release
	// A push that has succeeded is left out: its releases are listed, or its declarations if it has none.
	err = c.Tx.QueryRow(ctx, `
SELECT to_jsonb(ARRAY(SELECT status FROM mesh.releases r
  WHERE ($1 IN ('', module) OR $1 = ANY(locks) AND status->>'state' <> 'succeeded') AND (finished_at IS NULL OR NOT $2)
    AND ($4::text[] IS NULL OR module = ANY($4))
    AND ($2 OR NOT status ? 'run' OR NOT EXISTS (
      SELECT FROM mesh.releases later WHERE later.module = r.module AND later.id > r.id AND later.status->'run'->'id' = r.status->'run'->'id'))
  ORDER BY id DESC LIMIT $3))`, in.Module, in.Active, end+1, c.Scope.IDs("module")).Scan(&all)
	if err != nil {
		return out, fmt.Errorf("list releases: %w", err)
	}
	if in.Module != "" && !in.Active {
		pushes, err := listPushes(ctx, c.Tx, in.Module, end+1)
		if err != nil {
			return out, err
		}
		hideOtherCauses(c.Scope, pushes)
		all = append(all, pushes...)
		slices.SortStableFunc(all, func(a, b api.Release) int { return b.Created.Compare(a.Created) })
	}
	out.Releases, out.More = all[min(len(all), in.Offset):min(len(all), end)], len(all) > end
	var manifests []string
	for i := range out.Releases {
		r := &out.Releases[i]
		limitRelease(c.Scope, r)
		if r.Run.ID != "" && !in.Active {
			showAsRun(r)
		}
		if r.Manifest != "" {
			manifests = append(manifests, r.Manifest)
		}
	}
	if manifests != nil {
		out.Commits, err = builds.CommitsOfManifests(ctx, c.Tx, manifests)
	}
	return out, err
}

// showAsRun makes the last release of a run stand for the whole run. Its own state would mislead: the start that follows a failed
// restore succeeds.
func showAsRun(r *api.Release) {
	r.Kind = r.Run.Kind
	switch {
	case r.Run.Module != r.Module:
		r.Reason = "stopped for the " + r.Run.Kind + " of " + r.Run.Module
	case r.Run.Backup != "":
		r.Reason = "from backup " + r.Run.Backup
	default:
		r.Reason = ""
	}
	switch r.Run.State {
	case api.RunRunning:
		r.State = api.ReleaseRunning
		r.Finished = time.Time{}
	case api.RunFailed:
		r.State = api.ReleaseFailed
		r.Message = r.Run.Message
	}
}

// Newest returns the last release of each module that has one, with only its failed steps.
func Newest(ctx context.Context, q extension.Queryer, scope extension.Scope, modules []string) (map[string]*api.Release, error) {
	// The steps of a failed release show which module its message is about.
	found, err := store.Rows(ctx, q, pgx.RowTo[*api.Release], "read each module's last release", `
SELECT CASE WHEN $2 OR last.status->>'state' <> 'succeeded' THEN last.status ELSE last.status - 'steps' END FROM unnest($1::text[]) name, LATERAL (
  SELECT status FROM mesh.releases WHERE module = name ORDER BY id DESC LIMIT 1) last`, modules, scope.Limited)
	if err != nil {
		return nil, err
	}
	newest := make(map[string]*api.Release, len(found))
	for _, release := range found {
		limitRelease(scope, release)
		failed := slices.DeleteFunc(release.Steps, func(s api.ReleaseStep) bool { return s.State != api.StepFailed })
		release.Steps, newest[release.Module] = append([]api.ReleaseStep{}, failed...), release
	}
	return newest, nil
}

// listPushes returns the declarations that changed a module's manifest without a release, one per node and newest first. They come from
// the installer, a recovery, the rollback of a node, or a push of an early release.
func listPushes(ctx context.Context, q extension.Queryer, module string, limit int) ([]api.Release, error) {
	scan := func(row pgx.CollectableRow) (api.Release, error) {
		r := api.Release{Module: module, Kind: api.ReleasePush, Steps: []api.ReleaseStep{}}
		err := row.Scan(&r.Manifest, &r.Previous, &r.By, &r.Reason, &r.Created, &r.Message, &r.State)
		return r, err
	}
	return store.Rows(ctx, q, scan, "list the pushes of module "+module, `
SELECT manifest, previous, pushed_by, 'to ' || node, pushed_at, cause,
  CASE outcome WHEN 'applied' THEN 'succeeded' WHEN 'refused' THEN 'failed' WHEN '' THEN 'pushed' ELSE outcome END
FROM (
  SELECT node, pushed_by, pushed_at, outcome, cause, release, coalesce(body->'modules'->>$1, '') AS manifest,
    coalesce(lag(body->'modules'->>$1) OVER (PARTITION BY node ORDER BY epoch, generation), '') AS previous
  FROM mesh.declarations) AS d
WHERE release IS NULL AND manifest <> previous ORDER BY pushed_at DESC, node LIMIT $2`, module, limit)
}
