package extension

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
)

// HandleInTwoSteps is like [Handle] for a method that must wait before its transaction. prepare runs without one, as with
// [Options.LongPoll], and returns the step that runs in it. Both are repeated after a deadlock. A query's transaction is rolled back,
// so it can try a change.
func HandleInTwoSteps[In, Out any](
	call api.Call[In, Out], options Options, prepare func(ctx context.Context, c *MethodContext, in In) (func(pgx.Tx) (Out, error), error),
) Method {
	options.LongPoll = true
	method := Handle(call, options, nil)
	method.prepare = func(ctx context.Context, c *MethodContext, in any) (func(pgx.Tx) (any, error), error) {
		run, err := prepare(ctx, c, in.(In))
		return func(tx pgx.Tx) (any, error) { return run(tx) }, err
	}
	return method
}

var errQueryDone = errors.New("the transaction of a query is rolled back")

func (c *apiCall) runInTwoSteps(ctx context.Context, m *MethodContext) (out any, err error) {
	defer recoverAsError(&err)
	err = store.RetryTx(maxAttempts, func() error {
		run, err := c.method.prepare(ctx, m, c.in)
		if err != nil {
			return err
		}
		return m.Transact(ctx, func(tx pgx.Tx) (err error) {
			if out, err = c.withinSteps(tx, func() (any, error) { return run(tx) }); err != nil {
				return err
			}
			if c.method.Kind == api.Query {
				return errQueryDone
			}
			return nil
		})
	})
	if errors.Is(err, errQueryDone) {
		return out, nil
	}
	return out, err
}
