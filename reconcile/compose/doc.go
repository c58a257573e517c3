// Package compose computes a node's desired state, a [schema.Declaration], from assignments, manifests,
// settings, sealed secrets and foundation resources. It does no I/O, reads no clock and holds no state, so
// the same inputs in any order produce the same hash.
//
// [Resolve] determines a node's modules, including dependencies, and binds each requirement to a provider.
// [Compose] turns the result into resources. A module that cannot be composed is reported as [api.Blocked]
// with a reason code. It keeps its last pushed resources and does not block other modules. [Diff] compares
// two declarations without revealing secrets.
//
// A stopped module is composed without its workloads. Hosts need no new field, and its grants and providers stay.
//
// # Choosing a database
//
//   - A database is recorded when its first grant is pushed, so a plan or an undone assignment ties a module to
//     nothing. The record has no foreign key, so it outlives the assignment and the node. databases.go makes the
//     choice from these records.
//   - The provider checks too, because only it knows what is on its disk. A grant specifies whether the database may
//     be created.
//   - Names cannot collide. Module and node names contain no underscore, and a module's databases are MODULE or
//     MODULE_SUFFIX.
//   - A share belongs to the module, not to an assignment, so a new replica cannot miss it.
package compose
