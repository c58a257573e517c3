package builds

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// MeshFile is the mesh.json of the repository that defines the mesh's desired state.
type MeshFile struct {
	Repository string
	Commit     string // commit at which the file's current content was first seen; empty until the repository is polled
	Document   []byte // nil if the file is missing or invalid
	Error      string
	Others     []string          // other watched repositories that contain a mesh.json; those files are ignored
	Encrypted  map[string][]byte // the SOPS files that it names
}

// ReadMeshFile returns the mesh.json that the catalogue last read, or nil if no repository is configured to
// define the desired state.
func ReadMeshFile(ctx context.Context, q inventory.Queryer) (*MeshFile, error) {
	var f MeshFile
	err := q.QueryRow(ctx, `
SELECT r.url, coalesce(f.commit, r.commit, ''), f.document, coalesce(f.error, ''), f.encrypted,
  ARRAY(SELECT o.url FROM catalogue.mesh_files m JOIN catalogue.repositories o ON o.id = m.repository_id WHERE NOT o.decides ORDER BY o.url)
FROM catalogue.repositories r LEFT JOIN catalogue.mesh_files f ON f.repository_id = r.id WHERE r.decides`).
		Scan(&f.Repository, &f.Commit, &f.Document, &f.Error, &f.Encrypted, &f.Others)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, nil //nolint:nilnil // no state repository is set
	}
	if err != nil {
		return nil, fmt.Errorf("read the stored mesh.json from the catalogue: %w", err)
	}
	if f.Document == nil && f.Error == "" {
		f.Error = "there is no mesh.json at the root of the repository; mesh export writes one"
	}
	return &f, nil
}

// setStateRepository sets or clears the repository whose mesh.json defines the desired state. To switch
// repositories, the operator must clear the setting first. The extra step is deliberate: anyone who can
// commit to the repository controls every deployment.
func setStateRepository(ctx context.Context, tx pgx.Tx, in api.RepositoryStateIn) error {
	current, err := ReadMeshFile(ctx, tx)
	if err != nil {
		return err
	}
	if in.Decides && current != nil && current.Repository != in.URL {
		return &api.Error{
			Code: api.CodeConflict, Message: "the desired state already comes from the mesh.json of " + current.Repository + "; only one repository can define it",
			Remedy: "run mesh repo state " + current.Repository + " --off first",
		}
	}
	return RequestRepository(ctx, tx, "request_decide_repository", in.URL, in.Decides)
}
