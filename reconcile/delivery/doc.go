// Package delivery is the extension that composes declarations and pushes them to nodes.
//
// The node.compose reconciler computes a node's declaration in one transaction: it assigns dependencies,
// generates missing secrets, merges in the other extensions' sections, and stores the result with its hash.
// Nodes that are due together share one read of the mesh.
//
// Composing sends nothing to the node. A plan compares the result with the last pushed declaration. A push takes a
// plan's hash, allocates the next generation, and signs and stores the declaration. An outdated hash is a
// conflict.
//
// A push that must wait for providers or release jobs is handed to the releases extension. Releases change a
// node one module at a time, through [Delivery.Send].
//
// The node.deliver reconciler publishes the newest declaration to the broker. A periodic sweep resends it
// until the node acknowledges it, which recovers from lost messages and purged queues.
//
// Each declaration is stored with its assignments. A rollback restores them, composes and pushes in one
// transaction. A rollback plan runs the same restore in a transaction that is then aborted.
//
// The pushed generation is recorded here, while the seen and applied generations come from the host's report.
// [api.Node.State] summarises the three and never assumes unreported progress.
package delivery
