// Package delivery stores each node's wanted and sent parts, sends declarations, and reports the nodes' progress.
//
// mesh.node_parts has a row for each part of each node; see package parts. Composition writes a row's wanted part through
// [StoreWanted], and [Delivery.Send] its sent one. [ReadPushed] returns them with the node's report. Package releases decides what is
// sent and when, and this package never calls it.
//
// Each declaration is also stored as it was signed, with its assignments. The node.deliver reconciler publishes the newest to the
// broker. A periodic sweep resends it until the node acknowledges it, which recovers from lost messages and purged queues.
// [CatchUp] derives the rows from those documents if an earlier release has written them.
//
// The pushed generation is recorded here, while the seen and applied generations come from the host's report.
// [api.Node.State] summarises the three and never assumes unreported progress.
//
// # Large meshes
//
//   - A plan and a status read the parts only of the nodes that need attention.
//   - Declarations are signed for 50 nodes at a time, which are locked in name order. The writes are queued, so only
//     nodes with routes or secrets need further round trips.
//   - Watching a push reads no declaration until the end, and pauses between reads. Every report wakes the watcher,
//     which would otherwise compete with the reports that it is waiting for.
//   - The reports of different nodes are stored concurrently, each in its own transaction. One transaction for many
//     would lock many nodes, and could deadlock with a push.
//   - Package schema validates ordinary reports without CUE. A fuzz test checks that both agree.
package delivery
