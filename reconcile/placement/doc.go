// Package placement chooses the best node for a request. It uses no database or clock, and its only
// randomness comes from the given seed, so equal inputs give equal results and placements can be replayed.
//
//	admission (once) → per node: built-in filters → plugin filters → device pickers → scorers → booking
//
// [Plan] performs the per-node steps. A [Plugin] can add filters that reject nodes, scorers that rank the
// remaining ones, and pickers that choose devices. The result is only a proposal: the caller must book it
// in a way that fails if the resources have been taken in the meantime.
package placement
