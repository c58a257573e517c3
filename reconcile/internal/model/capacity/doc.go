// Package capacity is the extension that tracks node resources and manages reservations.
//
// A reservation requests resources for a period of time. It stays pending, with a reason, until a node has
// room. A reservation for a module also assigns the module to the chosen node.
//
// [placement.Plan] chooses nodes from an in-memory cache, which may be stale. So before booking, this package
// locks the chosen nodes, re-reads them and plans again. A database constraint is the final guard against
// double booking.
//
// A module's devices, such as GPUs, are booked under its reservation, or under its assignment if it has no
// reservation, and are then freed with the assignment. [Capacity.Book] updates these bookings when a node's
// declaration is computed.
//
// # Booking
//
//   - Planning twice keeps the rules in one place, in Go, and a concurrent booking costs a retry instead of causing a
//     wrong result.
//   - Locks are per node, because every finite resource belongs to one node. They are taken in name order, after the
//     assignment lock, and released with the savepoint of a failed attempt.
//   - The constraint is an exclusion constraint on int4range(atom, atom, '[]') and a time range. Comparing with =
//     would need btree_gist, which hosted PostgreSQL may not let users install.
//   - The cache needs no invalidation. It expires after 20 times its load time, which bounds its cost at 5%. It is
//     always reloaded for up to 100 nodes, and before a request is reported as fitting nowhere.
//   - A replica is an assignment of origin "placer", created in the booking transaction. Ports and roles are booked
//     like devices, so they can be reserved for the future too.
//   - Permissions apply to pools, not reservations. The authorisation table allows one writer at a time, which would
//     serialise bookings.
//   - A deploy chooses nodes with a seed derived from the module's name. Its plan is a dry run that is rolled back,
//     so a random choice would differ from the one that the operator confirmed.
//
// # Healing
//
// A silent node may still be running, so it keeps stateful replicas and those that fit nowhere else.
//
// Silence alone does not prove a loss. Half of the nodes must have reported after the silent one was overdue, without
// a recent gap or reconnect. A broker outage, a stopped controller and a large partition all fail this test, which
// needs only database rows.
//
// The move and its release commit together, and the release is limited to the two nodes. A crash cannot leave a
// replica moved but undeployed, and an unpushed change of the replica count stays unpushed.
//
// When healing, the replacement waits for a release of the module that is in progress. A replica that its node never
// reported is reassigned but not deployed.
//
// If the release fails, the replica moves on. Each node gets one attempt, so a version that starts nowhere causes no loop.
//
// An NVIDIA card's two devices, gpu and nvidia, are paired by the attribute pci.
//
// # MIG layouts
//
// A request for a layout is a row in mig_changes, written under the node's booking lock. It blocks new bookings of the card
// until a report shows the layout. The host checks again that no module has the card, because a module keeps running after
// its booking has ended, until the next push.
//
// A slice needs three device files. The host reports two of them in an attribute, and [Capacity.Booked] lists all three, so
// declarations need no new field.
package capacity
