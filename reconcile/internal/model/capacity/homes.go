package capacity

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// limitToHomes refuses a new replica every node except those on which its module has left data, if there are any.
func (s *placementAttempt) limitToHomes(ctx context.Context, tx pgx.Tx) error {
	if !s.replica || s.State == api.ReservationBound {
		return nil
	}
	homes, err := inventory.Homes(ctx, tx, s.Module)
	if err != nil {
		return err
	}
	homes = slices.DeleteFunc(homes, func(node string) bool { return slices.Contains(s.request.Peers, node) })
	if len(homes) == 0 {
		return nil
	}
	all, err := inventory.NodeNames(ctx, tx)
	if err != nil {
		return err
	}
	reason := fmt.Sprintf("its data is on %s (--relocate-stateful starts it empty elsewhere)", strings.Join(homes, ", "))
	for _, node := range all {
		if !slices.Contains(homes, node) {
			s.refused[node] = reason
		}
	}
	return nil
}
