// Package delivery is the extension that composes declarations and pushes them to nodes.
//
// The node.compose reconciler computes a node's declaration in one transaction: it assigns dependencies, generates
// missing secrets, merges in the other extensions' sections, and stores the result with its hash.
//
// Composing sends nothing to the node. A plan compares the result with the last pushed declaration. A push takes a
// plan's hash, allocates the next generation, and signs and stores the declaration. An outdated hash is a
// conflict.
//
// A push that changes modules is handed to a [Releaser]. Releases change a node one module at a time, through
// [Delivery.SendAll]. The comment of package releases follows a push through both packages.
//
// The node.deliver reconciler publishes the newest declaration to the broker. A periodic sweep resends it
// until the node acknowledges it, which recovers from lost messages and purged queues.
//
// Each declaration is stored with its assignments. A rollback restores them, composes and pushes in one
// transaction. A rollback plan runs the same restore in a transaction that is then aborted.
//
// The pushed generation is recorded here, while the seen and applied generations come from the host's report.
// [api.Node.State] summarises the three and never assumes unreported progress.
//
// # Large meshes
//
//   - Nodes that are due together share one read of the mesh (work.ReadShared). Each is still composed in its own
//     transaction, so batching adds no lock, and one node's failure affects no other. If the shared read fails, each
//     node reads for itself.
//   - The last push is read only if a module is blocked. It decides nothing else in a composition.
//   - A plan reads the declarations only of the nodes that need attention, 50 at a time, on at most half of the database connections.
//     It compares what runs with what was pushed only for a node that has not applied its last push.
//   - Declarations are signed for 50 nodes at a time, which are locked in name order. The writes are queued, so only
//     nodes with routes or secrets need further round trips.
//   - Watching a push reads no declaration until the end, and pauses between reads. Every report wakes the watcher,
//     which would otherwise compete with the reports that it is waiting for.
//   - The reports of different nodes are stored concurrently, each in its own transaction. One transaction for many
//     would lock many nodes, and could deadlock with a push.
//   - Package schema validates ordinary reports without CUE. A fuzz test checks that both agree.
package delivery
