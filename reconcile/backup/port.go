package backup

import (
	"context"
	"fmt"

	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/ports"
)

// port implements [ports.Backup].
type port struct{}

func (p port) part() extension.Part { return extension.Driver[ports.Backup]("mesh/backup", "1", p) }

// RecoveryKeyCreator implements [ports.Backup].
func (port) RecoveryKeyCreator(ctx context.Context, q extension.Queryer) (operator string, _ error) {
	err := q.QueryRow(ctx, `SELECT coalesce((SELECT made_by FROM mesh.recovery_key), '')`).Scan(&operator)
	if err != nil {
		return "", fmt.Errorf("look up the creator of the recovery key: %w", err)
	}
	return operator, nil
}
