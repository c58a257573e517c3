package releases

import (
	"context"

	"github.com/jackc/pgx/v5"
)

type startHookKey struct{}

// OnStart returns a context for a call of releases/start within the controller. hook runs in the transaction that stores the
// release, with the assignments locked, and its error refuses the release.
func OnStart(ctx context.Context, hook func(tx pgx.Tx, id int64) error) context.Context {
	return context.WithValue(ctx, startHookKey{}, hook)
}

func runStartHook(ctx context.Context, tx pgx.Tx, id int64) error {
	if hook, ok := ctx.Value(startHookKey{}).(func(pgx.Tx, int64) error); ok {
		return hook(tx, id)
	}
	return nil
}
