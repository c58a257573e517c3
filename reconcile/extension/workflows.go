package extension

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// selectiveWorkflows is an implementation of [Workflows] that can share the port with a second one.
type selectiveWorkflows interface {
	Workflows
	// AcceptsInput reports whether input belongs to one of its workflows. Kinds and IDs could collide with a plugin's.
	AcceptsInput(input any) bool
}

// sharedWorkflows starts the built-in workflows itself, and passes all other calls to a plugin's implementation.
type sharedWorkflows struct {
	Workflows
	builtIn selectiveWorkflows
}

func (w sharedWorkflows) Start(ctx context.Context, tx pgx.Tx, kind string, input any) (string, error) {
	if w.builtIn.AcceptsInput(input) {
		return w.builtIn.Start(ctx, tx, kind, input)
	}
	return w.Workflows.Start(ctx, tx, kind, input)
}
