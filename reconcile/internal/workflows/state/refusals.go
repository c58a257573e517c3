package state

import (
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
)

// ErrUnapplied refuses the automatic deploy of a module that is [Unapplied].
var ErrUnapplied = &api.Error{
	Code: api.CodeBlocked, Message: "its entries in mesh.json have changed, and wait for an apply", Remedy: "mesh apply --behind",
}

// MissingError returns the refusal for a plan that has [api.StateOut.Missing] references, or nil.
func MissingError(plan api.StateOut) error {
	if len(plan.Missing) == 0 {
		return nil
	}
	names := make([]string, len(plan.Missing))
	for i, missing := range plan.Missing {
		names[i] = missing.Message
	}
	return &api.Error{Code: api.CodeBlocked, Message: strings.Join(names, "; "), Remedy: plan.Missing[0].Remedy}
}
