package dispatch

import (
	"context"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// Status returns the state of a command that was enqueued for the given requester. It returns the zero value if the command
// has been pruned. It serves extensions that are below this one in the order of tables.
func (d *Dispatch) Status(ctx context.Context, q extension.Queryer, id, requester string) (api.Command, error) {
	out, err := readHostCommandStates(ctx, q, []string{id}, requester)
	if err != nil || len(out.Commands) == 0 {
		return api.Command{}, err
	}
	return out.Commands[0], nil
}

// AnyOpen reports whether one of the commands has not ended.
func (d *Dispatch) AnyOpen(ctx context.Context, q extension.Queryer, ids []string) (bool, error) {
	return store.Value[bool](ctx, q, "check for open commands",
		`SELECT EXISTS (SELECT FROM mesh.commands WHERE id = ANY($1) AND ended_at IS NULL)`, ids)
}
