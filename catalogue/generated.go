package catalogue

import (
	"context"

	"github.com/mesh-control/mesh/catalogue/source"
	"github.com/mesh-control/mesh/internal/store"
)

// addGeneratedFiles adds the files that mesh launch has generated for a repository to one of its commits.
func (s *Service) addGeneratedFiles(ctx context.Context, repo repository, snapshot *source.Snapshot) error {
	files, err := store.Value[map[string]string](ctx, s.pool, "load the generated files of repository "+repo.URL,
		`SELECT (SELECT files FROM catalogue.generated_files WHERE repository_id IN ($1, $2))`, repo.ID, repo.Parent)
	if err != nil {
		return err
	}
	_, err = snapshot.AddGenerated(files)
	return err
}
