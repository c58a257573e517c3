// Package registries is the controller extension that copies content between the mesh's
// registries and switches the active one.
//
// The whole mesh uses one registry, which provides artifact-store. Built artifacts exist only
// there, so assigning a second registry does not switch to it. A new registry is issued a
// certificate and a token verification key, is assigned and pushed like any module, and starts
// empty.
//
// # Copies
//
// A copy transfers content by digest and skips anything the target already has. It is used to
// back up a registry, replace its disk or machine, and move. It runs as a reconciler and resumes
// after a registry or controller outage.
//
// # Moves
//
//  1. Copy everything, then copy again to pick up content published in the meantime.
//  2. Verify that the target has every manifest that is current, declared, needed for a rollback
//     or built by the installer, with all its content. The old registry stays active until then.
//  3. Switch in one transaction. New declarations point to the target.
//  4. Copy content published between the last copy and the switch.
//  5. Copy each newly built module before plans include it. A builder publishes to the old
//     registry if its node has not been pushed yet or its build started before the switch.
//
// Only one move runs at a time. With two, a builder could publish to a registry that only one
// of them reads.
//
// A node uses the old registry until its next push, and that registry cannot be removed until
// every node has switched.
package registries
