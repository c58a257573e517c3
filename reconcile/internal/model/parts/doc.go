// Package parts represents a node's declaration as a set of immutable parts, so that one module can be planned, released and
// restored while the node's other changes stay pending. It does no I/O: package delivery stores the rows.
//
// [Split] turns a composed declaration into a [Set], and [Set.Join] turns a set into the declaration that a host gets. Everything
// between them selects parts. A [Node] has the set that composition wants, the one that was sent, and says what runs.
//
// A grant is a resource of the provider, but it changes with its consumer. It is therefore a part of its own.
package parts
