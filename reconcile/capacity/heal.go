package capacity

import (
	"context"
	"fmt"

	"github.com/mesh-control/mesh/reconcile/extension"
)

// setHealPolicy gives all replicas of a module in a pool the policy of template.
func setHealPolicy(ctx context.Context, m *extension.MethodContext, template reservation) error {
	_, err := m.Tx.Exec(ctx, `
UPDATE mesh.reservations SET heal = $3 WHERE module = $1 AND pool = $2 AND replica AND ended_at IS NULL AND heal <> $3`,
		template.Module, template.Wanted.Pool, template.heal)
	if err != nil {
		return fmt.Errorf("store the heal policy of module %s: %w", template.Module, err)
	}
	return nil
}
