// Package compose computes a node's desired state, a [schema.Declaration], from assignments, manifests,
// settings, sealed secrets and foundation resources. It does no I/O, reads no clock and holds no state, so
// the same inputs in any order produce the same hash.
//
// [Resolve] determines a node's modules, including dependencies, and binds each requirement to a provider.
// [Compose] turns the result into resources. A module that cannot be composed is reported as [api.Blocked]
// with a reason code. It keeps its last pushed resources and does not block other modules. [Diff] compares
// two declarations without revealing secrets.
package compose
