package builds

import (
	"context"
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/internal/protocol/refread"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// SelectRepository returns the watched spelling of the requested URL. The default is the repository with the watched mesh.json, or else
// the only one besides snapshots and Mesh's own.
func SelectRepository(ctx context.Context, q inventory.Queryer, requested string) (string, error) {
	var all, deciding, others []string
	err := q.QueryRow(ctx, `
SELECT array_agg(url), array_agg(url) FILTER (WHERE decides),
  array_agg(url) FILTER (WHERE id NOT IN (SELECT repository_id FROM catalogue.sources WHERE module = 'controller' AND holder))
FROM catalogue.repositories r WHERE NOT removed AND parent_id IS NULL`).Scan(&all, &deciding, &others)
	if err != nil {
		return "", fmt.Errorf("list watched repositories: %w", err)
	}
	others = slices.DeleteFunc(others, func(url string) bool { return upload.ModuleOf(url) != "" })
	switch url := matchWatchedURL(all, requested); {
	case slices.Contains(all, url):
		return url, nil
	case requested == "" && len(deciding) == 1:
		return deciding[0], nil
	case requested == "" && len(others) == 1:
		return others[0], nil
	}
	return "", &api.Error{Code: api.CodeInvalidInput, Message: "name a watched repository with --repo", Remedy: "mesh repo ls lists them"}
}

// HeadSources returns the module.json files of a repository, if the catalogue has recorded the given commit as its head. Only a file
// that owns its module's name has one.
func HeadSources(ctx context.Context, q inventory.Queryer, url, commit string) (sources []refread.Source, isHead bool, err error) {
	err = q.QueryRow(ctx, `
SELECT count(*) > 0, jsonb_agg(jsonb_build_object(
    'module', CASE WHEN s.holder THEN s.module END, 'path', s.path, 'tree', s.tree, 'error', s.error, 'buildVariables', s.document->'build-variables'
  ) ORDER BY s.path) FILTER (WHERE s.id IS NOT NULL)
FROM catalogue.repositories r LEFT JOIN catalogue.sources s ON s.repository_id = r.id AND s.state <> 'removed'
WHERE r.url = $1 AND r.commit = $2 AND NOT r.removed AND NOT r.suspended`, url, commit).Scan(&isHead, &sources)
	if err != nil {
		return nil, false, fmt.Errorf("read the modules of commit %s: %w", commit, err)
	}
	return sources, isHead, nil
}
