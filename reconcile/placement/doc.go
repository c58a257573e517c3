// Package placement chooses the best node for a request. It uses no database or clock, and its only
// randomness comes from the given seed, so equal inputs give equal results and placements can be replayed.
//
//	admission (once) → per node: built-in filters → plugin filters → device pickers → scorers → booking
//
// [Plan] performs the per-node steps. A [Plugin] can add filters that reject nodes, scorers that rank the
// remaining ones, and pickers that choose devices. The result is only a proposal: the caller must book it
// in a way that fails if the resources have been taken in the meantime.
//
// A shortlist bounds the work. Scores are exact for all nodes. The best 48 are evaluated fully, then the next 48 if
// plugins reject them. Cached nodes are immutable, so a repeated request re-evaluates only those that were replaced.
//
// Spreading outranks scores. As one score among others, `--spread zone` could put two replicas in one zone.
//
// Assumed amounts refuse nothing. They count at first, so that a node with room for them is preferred. If there is none, a
// second pass leaves them out of the capacity filter, and chooses the least loaded node.
//
// # Plugins
//
// Filters, scorers and device pickers see one node at a time. They must not use a database, the clock or the network:
// pass external facts in as node labels or device attributes. An invalid result, such as a NaN score or another
// node's device, rejects only that node, and the reason names its source. The database checks every booking, so a
// faulty plugin cannot book anything twice.
//
// A scorer's weight is the configured one, or else its own, or else 1. A scorer with the ID of a built-in one
// replaces it.
//
// [Hooks.Admit] runs once, in the caller's transaction, after the permission check. It does not run again when a
// replica is rescheduled. docs/development/plugins.md has an example.
//
// # Built-in filters and scorers
//
// The filters excluded, labels, capabilities, cordoned (which includes unreachable nodes), claims and capacity run in
// that order, and the first to reject a node supplies the reason. The rest are ranked by a weighted sum of scores from
// 0 to 1, then by name: binpack (weight 1) prefers full nodes, spread (0) empty ones, and image-cached (0.5) those with
// all of the module's images, except for a bundle with several platforms. The scheduler picks one of the best five at
// random, so that concurrent requests do not compete for one node.
package placement
