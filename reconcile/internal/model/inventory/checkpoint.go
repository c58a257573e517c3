package inventory

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
)

// ManifestCheckpoint is the state of a module that [RecordManifest] replaces.
type ManifestCheckpoint struct {
	Digest   string             `json:"digest"`
	Build    string             `json:"build"`
	Recorded time.Time          `json:"recorded"`
	Lost     bool               `json:"lost,omitempty"`
	Pins     map[string]api.Pin `json:"pins,omitempty"` // those of a rollback, by node
}

// Checkpoint returns the state of the module whose current manifest is row.
func (row ManifestRow) Checkpoint(ctx context.Context, q Queryer) (ManifestCheckpoint, error) {
	saved := ManifestCheckpoint{Digest: row.Digest, Build: row.Build, Recorded: row.Recorded, Lost: row.Lost, Pins: map[string]api.Pin{}}
	assignments, err := AssignmentsTo(ctx, q, row.Document.Module)
	if err != nil {
		return saved, err
	}
	for _, a := range assignments {
		if a.RolledBack != "" {
			saved.Pins[a.Node] = api.Pin{At: a.At, RolledBack: a.RolledBack}
		}
	}
	return saved, nil
}

// Restore makes the saved manifest current again, with the pins of its rollback. It returns false if registry cleanup has
// deleted the manifest. The caller must have locked the assignments.
func (saved ManifestCheckpoint) Restore(ctx context.Context, tx pgx.Tx, module string) (bool, error) {
	restored, err := tx.Exec(ctx, `
UPDATE mesh.manifests m SET digest = d.digest, document = d.document, build = $3, recorded_at = $4, lost = m.lost OR $5
FROM mesh.manifest_documents d WHERE m.module = $1 AND d.module = $1 AND d.digest = $2`, module, saved.Digest, saved.Build, saved.Recorded, saved.Lost)
	if err != nil {
		return false, fmt.Errorf("restore the previous manifest of module %s: %w", module, err)
	}
	if restored.RowsAffected() == 0 {
		return false, nil
	}
	for node, pin := range saved.Pins {
		_, err := tx.Exec(ctx, `
UPDATE mesh.assignments SET pinned = $3, rolled_back = $4
WHERE module = $1 AND node = $2 AND pinned IS NULL AND EXISTS (SELECT FROM mesh.manifest_documents WHERE module = $1 AND digest = $3)`,
			module, node, pin.At, pin.RolledBack)
		if err != nil {
			return false, fmt.Errorf("restore the rollback of module %s on node %s: %w", module, node, err)
		}
	}
	return true, nil
}
