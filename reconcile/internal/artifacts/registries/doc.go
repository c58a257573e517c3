// Package registries is the controller extension that copies content between the mesh's
// registries and switches the active one.
//
// The whole mesh uses one registry, which provides artifact-store. Built artifacts exist only there, so assigning a
// second registry does not switch to it. A new registry is issued a certificate and a token verification key, is
// assigned and pushed like any module, and starts empty. The table mesh.registries marks the one in use, and all
// bindings and declarations follow that row. Registries that share an S3 bucket have the same content, so clients can
// fail over to them from the one in use.
//
// All registries trust the same token key, so a move changes only address and fingerprint. Each registry module has
// its own CA, whose key is sealed to its node. It can therefore renew its certificate while clients keep their pin.
//
// # Copies
//
// A copy transfers content by digest and skips anything the target already has. It is used to back up a registry,
// replace its disk or machine, and move. It runs as a reconciler and resumes after a registry or controller outage.
// This works between any two registries. Copying the directory would need downtime, and a pull-through cache would
// miss content that was never requested.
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
//
// # Imports
//
// Imported images pass through the controller in chunks, so the CLI needs no route or token to the registry. Each
// chunk carries the upload session, so any controller can accept the next.
//
// After a certificate is issued again, clients trust the old one until the new one is served.
package registries
