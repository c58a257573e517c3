package catalogue

import (
	"context"
	"fmt"
	"path"

	"github.com/jackc/pgx/v5"
)

// loadDirsWithExternalInputs returns the directories to read at every commit, even if they are unchanged. A
// module that lists "inputs" in its module.json depends on files elsewhere in the repository, and an invalid
// module may only lack such a file. The result holds each such module's directory and its parent directories.
// The modules in the directories others count too.
func (s *Service) loadDirsWithExternalInputs(ctx context.Context, repositoryID int64, others ...string) (map[string]bool, error) {
	rows, err := s.pool.Query(ctx, `
SELECT path FROM catalogue.sources
WHERE repository_id = $1 AND state <> 'removed' AND (document -> 'inputs' IS NOT NULL OR state = 'invalid' OR path = ANY($2))`, repositoryID, others)
	if err != nil {
		return nil, fmt.Errorf("list modules that have \"inputs\" in module.json: %w", err)
	}
	directories := map[string]bool{}
	var at string
	_, err = pgx.ForEachRow(rows, []any{&at}, func() error {
		for directories[""] = true; !directories[at]; at = path.Dir(at) {
			directories[at] = true
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list modules that have \"inputs\" in module.json: %w", err)
	}
	return directories, nil
}
