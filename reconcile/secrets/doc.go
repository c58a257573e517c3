// Package secrets generates and stores secrets that are sealed (encrypted) to a single node.
//
// A module's own secret is either generated, as 32 random bytes once per node, or given by an operator. A
// provision credential belongs to one consumer, node and provider. It is sealed twice: as a
// [schema.Credential] to the consumer's node and as a [schema.Grant] to the provider's node. The plaintext is
// never stored.
//
// Sealing locks the recipient node's row, so a concurrent rejoin waits and values sealed to the old key are
// never sent. Generated values are regenerated when the key or their inputs change. Given values cannot be,
// so the module is blocked until an operator supplies them again.
//
// [Secrets.Ensure] updates a node's secrets to match its modules and bindings, in the transaction that
// composes the node. A provider receives grants only for currently assigned consumers, even if their nodes
// have not been recomposed yet.
package secrets
