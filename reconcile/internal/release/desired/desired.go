// Package desired computes what each node should have. Composing sends nothing.
//
// The node.compose reconciler does that in one transaction: it assigns dependencies, generates missing secrets, merges in the other
// extensions' sections, and stores the result as the node's wanted parts. [Composer.Draft] composes chosen versions for a release,
// and stores nothing.
//
// Nodes that are due together share one read of the mesh (work.ReadShared). Each is still composed in its own transaction, so
// batching adds no lock, and one node's failure affects no other. If the shared read fails, each node reads for itself. The last push
// is read only if a module is blocked, because it decides nothing else.
package desired

import (
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
)

// Composer composes declarations.
type Composer struct {
	Secrets *secrets.Secrets
}

// Extension returns the extension to register with the controller.
func (c Composer) Extension() extension.Extension {
	return extension.Extension{
		Name:        "desired",
		Requires:    []string{"delivery"},
		Reconcilers: []extension.Reconciler{{Name: extension.ComposeKind, ShardBy: extension.ShardNode, Run: c.composeNode}},
	}
}
