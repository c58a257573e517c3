// Package releasetags finds steps down. A step down is a change to a lower release tag than the one that a module runs, in a repository
// that follows a pattern of tags.
package releasetags

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// DescribeStepDown returns a text such as "v1.10.1 to v1.10.0" if going from one source to the other is a step down, or else "".
func DescribeStepDown(ctx context.Context, q extension.Queryer, from, to schema.Source) (text string, _ error) {
	return store.Value[string](ctx, q, "compare the release tags of "+to.Repository, `
SELECT coalesce(min(higher.tag || ' to ' || lower.tag), '') FROM catalogue.repositories r
LEFT JOIN catalogue.repositories parent ON parent.id = r.parent_id
JOIN catalogue.release_tags higher ON (higher.repository_id, higher.commit) = (r.id, $3)
JOIN catalogue.release_tags lower ON (lower.repository_id, lower.commit) = (r.id, $4)
WHERE coalesce(parent.url, r.url) = $1 AND r.environment = $2 AND higher.version > lower.version`,
		to.Repository, to.Environment, from.Commit, to.Commit)
}

// CommitsAboveWatchedTag returns, by module, the commits of the higher tags that its repository has followed before.
func CommitsAboveWatchedTag(ctx context.Context, q extension.Queryer) (map[string][]string, error) {
	commits := map[string][]string{}
	rows, err := q.Query(ctx, `
SELECT s.module, higher.commit FROM catalogue.repositories r
JOIN catalogue.release_tags watched ON (watched.repository_id, watched.commit) = (r.id, r.commit)
JOIN catalogue.release_tags higher ON higher.repository_id = r.id AND higher.version > watched.version
JOIN catalogue.sources s ON s.repository_id = r.id AND s.holder
WHERE r.ref LIKE '%*%'`)
	if err != nil {
		return nil, fmt.Errorf("list the release tags above the watched ones: %w", err)
	}
	var module, commit string
	_, err = pgx.ForEachRow(rows, []any{&module, &commit}, func() error {
		commits[module] = append(commits[module], commit)
		return nil
	})
	return commits, err
}
