package catalogue

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue/source"
	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/internal/project/sopsfile"
	"github.com/mesh-control/mesh/schema"
)

// meshFile is the mesh.json at the root of a commit. Blob is its git hash, or empty if the file does not
// exist.
type meshFile struct {
	Blob      string
	Document  json.RawMessage
	Encrypted map[string][]byte // the SOPS files that it names
	Error     string
}

// readMeshFile finds a commit's mesh.json. It parses the file only if an operator has selected repo as the
// source of the mesh's desired state. For other repositories it returns only the file's hash: their mesh.json
// is unused, and a malicious file could be slow to parse.
func (s *Service) readMeshFile(ctx context.Context, repo repository, snapshot *source.Snapshot) (meshFile, error) {
	found, err := snapshot.MeshFile()
	if err != nil || found == nil || repo.Environment != "" {
		return meshFile{}, err
	}
	if !repo.Decides {
		return meshFile{Blob: found.Blob}, nil
	}
	var recorded *schema.Mesh // validating a large file takes much longer than decoding it
	err = s.pool.QueryRow(ctx, `SELECT (SELECT document FROM catalogue.mesh_files WHERE repository_id = $1 AND blob = $2 AND $3)`,
		repo.ID, found.Blob, repo.Reader == readerVersion).Scan(&recorded)
	if err != nil {
		return meshFile{}, fmt.Errorf("load the recorded mesh.json of %s: %w", repo.URL, err)
	}
	file, err := parseMeshFile(snapshot, *found, recorded)
	if err != nil { // the rest of the commit is still recorded
		file = meshFile{Blob: found.Blob, Error: sanitizeForTextColumn(err.Error())}
	}
	return file, nil
}

// parseMeshFile reads and validates a mesh.json and its encrypted files. mesh is nil unless this text was validated before.
func parseMeshFile(snapshot *source.Snapshot, found source.File, mesh *schema.Mesh) (meshFile, error) {
	file := meshFile{Blob: found.Blob}
	if found.Problem != "" {
		return file, fmt.Errorf("%s: %s", source.MeshFileName, found.Problem)
	}
	if mesh == nil {
		data, err := snapshot.ReadMeshFile(found.Blob)
		if err != nil {
			return file, fmt.Errorf("%s: %w", source.MeshFileName, err)
		}
		if mesh, err = schema.ParseMesh(source.MeshFileName, data); err != nil {
			return file, err
		}
	}
	files := git.NewFiles(snapshot.Objects, snapshot.Tree)
	encrypted, err := sopsfile.Load(mesh, func(name string) ([]byte, error) { return readRegularFile(files, name, sopsfile.MaxBytes) })
	if err != nil {
		return file, err
	}
	if len(encrypted.Contents) > 0 {
		file.Encrypted = encrypted.Contents
	}
	if file.Document, err = json.Marshal(mesh); err != nil {
		return file, err
	}
	if err := checkStorableJSON(file.Document); err != nil {
		return file, fmt.Errorf("%s: %w", source.MeshFileName, err)
	}
	return file, nil
}

func readRegularFile(files *git.Files, name string, maxBytes int64) ([]byte, error) {
	mode, size, err := files.Stat(name)
	if err != nil {
		return nil, err
	}
	if !mode.IsRegular() || size > maxBytes {
		return nil, fmt.Errorf("not a regular file of at most %d KiB", maxBytes>>10)
	}
	return files.Read(name)
}

// recordMeshFile stores a commit's mesh.json in the transaction that records the commit.
func recordMeshFile(ctx context.Context, tx pgx.Tx, c commit, file meshFile) error {
	if file.Blob == "" {
		_, err := tx.Exec(ctx, `DELETE FROM catalogue.mesh_files WHERE repository_id = $1`, c.Repository)
		return err
	}
	_, err := tx.Exec(ctx, `
INSERT INTO catalogue.mesh_files AS f (repository_id, commit, blob, document, error, seen_at, encrypted) VALUES ($1, $2, $3, $4, $5, $6, $7)
ON CONFLICT (repository_id) DO UPDATE SET
  commit = CASE WHEN (f.blob, f.encrypted) IS NOT DISTINCT FROM (excluded.blob, excluded.encrypted) THEN f.commit ELSE excluded.commit END,
  blob = excluded.blob, document = excluded.document, error = excluded.error, seen_at = excluded.seen_at, encrypted = excluded.encrypted`,
		c.Repository, c.Hash, file.Blob, []byte(file.Document), file.Error, c.Now, file.Encrypted)
	return err
}
