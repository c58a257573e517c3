package ports

import (
	"context"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/parent"
)

// State is the port of the state extension, which applies mesh.json.
type State interface {
	// EntriesByModule returns, for each module that a mesh.json names, a text that changes with its entries and their encrypted values.
	EntriesByModule(file *parent.MeshFile) (map[string]string, error)
	// Unapplied returns the modules whose entries in the watched mesh.json have changed since it was last applied. A removal counts only if
	// isCommitOf is set and accepts the file's last change for its module, because nobody may ever prune it.
	Unapplied(ctx context.Context, c *extension.Context, isCommitOf func(module, commit string) bool) (map[string]bool, error)
}

// StateOf returns the port of the state extension.
func StateOf(c *extension.Context) State { return find[State](c, "state") }

// ErrUnapplied refuses the automatic deploy of a module that is [State.Unapplied].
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
