package catalogue

import (
	"context"
	"fmt"

	"github.com/mesh-control/mesh/catalogue/source"
)

// addGeneratedFiles adds the files that mesh launch has generated for a repository to one of its commits.
func (s *Service) addGeneratedFiles(ctx context.Context, repo repository, snapshot *source.Snapshot) error {
	var files map[string]string
	err := s.pool.QueryRow(ctx, `SELECT (SELECT files FROM catalogue.generated_files WHERE repository_id IN ($1, $2))`, repo.ID, repo.Parent).Scan(&files)
	if err != nil {
		return fmt.Errorf("load the generated files of repository %s: %w", repo.URL, err)
	}
	_, err = snapshot.AddGenerated(files)
	return err
}
