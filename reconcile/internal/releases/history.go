package releases

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

const (
	defaultListLimit = 20
	maxListLimit     = 1000
)

func list(ctx context.Context, c *extension.MethodContext, in api.ReleaseListIn) (out api.ReleaseListOut, err error) {
	limit := min(cmp.Or(max(in.Limit, 0), defaultListLimit), maxListLimit)
	// A push that was sent is listed from its declarations, which have its outcome.
	err = c.Tx.QueryRow(ctx, `
SELECT to_jsonb(ARRAY(SELECT status FROM mesh.releases
  WHERE ($1 IN ('', module) OR $1 = ANY(locks) AND status->>'state' <> 'succeeded') AND (finished_at IS NULL OR NOT $2)
  ORDER BY id DESC LIMIT $3))`, in.Module, in.Active, limit).Scan(&out.Releases)
	if err != nil {
		return out, fmt.Errorf("list releases: %w", err)
	}
	if in.Module == "" || in.Active {
		return out, nil
	}
	pushes, err := listPushes(ctx, c.Tx, in.Module, limit)
	out.Releases = append(out.Releases, pushes...)
	slices.SortStableFunc(out.Releases, func(a, b api.Release) int { return b.Created.Compare(a.Created) })
	out.Releases = out.Releases[:min(len(out.Releases), limit)]
	return out, err
}

// listPushes returns the pushes that changed a module's manifest, one per node and newest first.
func listPushes(ctx context.Context, q extension.Queryer, module string, limit int) ([]api.Release, error) {
	rows, err := q.Query(ctx, `
SELECT manifest, previous, pushed_by, 'to ' || node, pushed_at, cause,
  CASE outcome WHEN 'applied' THEN 'succeeded' WHEN 'refused' THEN 'failed' WHEN '' THEN 'pushed' ELSE outcome END
FROM (
  SELECT node, pushed_by, pushed_at, outcome, cause, release, coalesce(body->'modules'->>$1, '') AS manifest,
    coalesce(lag(body->'modules'->>$1) OVER (PARTITION BY node ORDER BY epoch, generation), '') AS previous
  FROM mesh.declarations) AS d
WHERE release IS NULL AND manifest <> previous ORDER BY pushed_at DESC, node LIMIT $2`, module, limit)
	if err != nil {
		return nil, fmt.Errorf("list the pushes of module %s: %w", module, err)
	}
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (api.Release, error) {
		r := api.Release{Module: module, Kind: api.ReleasePush, Steps: []api.ReleaseStep{}}
		err := row.Scan(&r.Manifest, &r.Previous, &r.By, &r.Reason, &r.Created, &r.Message, &r.State)
		return r, err
	})
}
