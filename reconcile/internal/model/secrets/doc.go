// Package secrets generates and stores secrets that are sealed (encrypted) to a single node. Plaintext is
// never stored.
//
// A module can declare secrets of its own. An operator supplies the value, or Mesh generates 32 random bytes
// for each node. A shared secret has one value, which is also stored encrypted under the controller's key.
//
// A credential lets a consumer module on one node use a provider module, such as a database. It is sealed
// twice: as a [schema.Credential] for the consumer's node and as a [schema.Grant] for the provider's node.
// A provider that accepts shared grants retains a replaced login until the consumer has stopped using it; see
// [RecordPush].
//
// A node's key can change when the node rejoins. Sealing locks the node's row to make a concurrent rejoin
// wait, so values sealed to the old key are never sent. Mesh regenerates a generated secret when the key or
// the secret's inputs change. It cannot regenerate an operator's value, so the module is blocked until the
// operator supplies the value again.
//
// [Secrets.Ensure] updates a node's secrets to match its modules and bindings. It runs in the transaction
// that computes the node's declaration. A provider receives no grant for an unassigned consumer, even if the
// declaration of the consumer's node has not been recomputed yet.
//
// # Rotating a login
//
// Rotation creates a role, because a PostgreSQL role has one password. The old grant stays in the provider's
// declaration until the consumer's node has applied one without the credential. Pushing only the provider is
// therefore harmless.
//
// # Shared secrets
//
// The controller's key is derived from the declaration key. Every controller and backup already has that key and the
// database does not, so an upgrade has nothing to create or distribute. A per-node value stays stored when its secret
// becomes shared, because a rollback may need it. If the module runs with that value, its host hands it to the controller, and
// it becomes the shared one. Until then, other nodes are held back.
//
// A replaced value also stays stored, because scaling and healing give a new replica the value that was last pushed.
// Each change deletes the versions before that one.
//
// # Config
//
// A change of a config adds a revision. The revision is part of a replica's version, as its settings are, so a new replica
// agrees with the running ones and a rollback finds the earlier values. A host gets each value as a secret that a
// container's env refers to, which hosts of the previous release understand too.
package secrets
