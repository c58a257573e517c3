package backup

import (
	"context"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/ports"
)

// port implements [ports.Backup].
type port struct{}

func (p port) part() extension.Part { return extension.Driver[ports.Backup]("mesh/backup", "1", p) }

// RecoveryKeyCreator implements [ports.Backup].
func (port) RecoveryKeyCreator(ctx context.Context, q extension.Queryer) (operator string, _ error) {
	return store.Value[string](ctx, q, "look up the creator of the recovery key", `SELECT coalesce((SELECT made_by FROM mesh.recovery_key), '')`)
}
