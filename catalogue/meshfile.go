package catalogue

import (
	"context"
	"encoding/json"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue/source"
	"github.com/mesh-control/mesh/schema"
)

// meshFile is the mesh.json at the root of a commit. Blob is its git hash, or empty if the file does not
// exist.
type meshFile struct {
	Blob     string
	Document json.RawMessage
	Error    string
}

// readMeshFile finds a commit's mesh.json. It parses the file only if an operator has selected repo as the
// source of the mesh's desired state. For other repositories it returns only the file's hash: their mesh.json
// is unused, and a malicious file could be slow to parse.
func readMeshFile(repo repository, snapshot *source.Snapshot) (meshFile, error) {
	found, err := snapshot.MeshFile()
	if err != nil || found == nil || repo.Environment != "" {
		return meshFile{}, err
	}
	if !repo.Decides {
		return meshFile{Blob: found.Blob}, nil
	}
	return parseMeshFile(snapshot, *found), nil
}

// parseMeshFile reads and validates a mesh.json. Errors go into the result's Error field, so that the rest of
// the git commit is still recorded.
func parseMeshFile(snapshot *source.Snapshot, found source.File) meshFile {
	file := meshFile{Blob: found.Blob}
	if found.Problem != "" {
		file.Error = source.MeshFileName + ": " + found.Problem
		return file
	}
	data, err := snapshot.ReadMeshFile(found.Blob)
	if err != nil {
		file.Error = source.MeshFileName + ": " + err.Error()
		return file
	}
	mesh, err := schema.ParseMesh(source.MeshFileName, data)
	if err == nil {
		file.Document, err = json.Marshal(mesh)
	}
	if err != nil {
		file.Error = sanitizeForTextColumn(err.Error())
	}
	return file
}

// recordMeshFile stores a commit's mesh.json in the transaction that records the commit.
func recordMeshFile(ctx context.Context, tx pgx.Tx, c commit, file meshFile) error {
	if file.Blob == "" {
		_, err := tx.Exec(ctx, `DELETE FROM catalogue.mesh_files WHERE repository_id = $1`, c.Repository)
		return err
	}
	_, err := tx.Exec(ctx, `
INSERT INTO catalogue.mesh_files AS f (repository_id, commit, blob, document, error, seen_at) VALUES ($1, $2, $3, $4, $5, $6)
ON CONFLICT (repository_id) DO UPDATE SET commit = CASE WHEN f.blob = excluded.blob THEN f.commit ELSE excluded.commit END,
  blob = excluded.blob, document = excluded.document, error = excluded.error, seen_at = excluded.seen_at`,
		c.Repository, c.Hash, file.Blob, []byte(file.Document), file.Error, c.Now)
	return err
}
