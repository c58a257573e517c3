package parent

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
)

// Steps is the body of a call's transaction. It must call the handler once, and is repeated after a deadlock.
type Steps func(tx pgx.Tx, handler func() (any, error)) error

// Transactor is a client that lets its user add steps to the transaction of a call.
type Transactor interface {
	api.Caller
	// WithSteps returns a copy whose calls run within steps.
	WithSteps(steps Steps) api.Caller
}

// Transact calls a method. Once that is authorised, steps runs in its transaction, and must invoke call. An error of steps undoes
// and fails the call. call returns the zero value if an idempotency key repeats an earlier response.
func Transact[In, Out any](
	ctx context.Context, via api.Caller, method api.Call[In, Out], in In, steps func(tx pgx.Tx, call func() (Out, error)) error,
) (Out, error) {
	client := via.(Transactor).WithSteps(func(tx pgx.Tx, handler func() (any, error)) error {
		return steps(tx, func() (Out, error) {
			result, err := handler()
			if err != nil {
				return *new(Out), err
			}
			out, _ := result.(Out)
			return out, nil
		})
	})
	return method.Do(ctx, client, in)
}
