package dashboard

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// nester is implemented by the host's API.
type nester interface {
	Within(tx pgx.Tx, caller extension.Caller, dryRun bool) (api.Caller, extension.IAM)
}

var errRehearsed = errors.New("roll back the rehearsal")

// rehearsal returns a [plan.check] that calls a method in a transaction, and rolls that back. It returns only a refusal of the
// input. Any other failure is left to the confirmation, which is audited.
func rehearsal[In, Out any](method api.Call[In, Out], in In) func(*request) error {
	return func(r *request) error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(r.ctx), callTimeout)
		defer cancel()
		host := r.Host.Context()
		err := host.Transact(ctx, func(tx pgx.Tx) error {
			caller, _ := host.API.(nester).Within(tx, r.caller, true)
			if _, err := method.Do(ctx, caller, in); err != nil {
				return err
			}
			return errRehearsed
		})
		if isRefusedInput(err) {
			return err
		}
		return nil
	}
}
