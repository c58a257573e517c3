// Package inventory is the controller extension that stores nodes and their last reports, module assignments,
// each module's current manifest, and the foundation: the resources that the installer created.
//
// An assignment is validated when it is created (capabilities, claims, settings and bindings), and again
// whenever the node's declaration is composed, because nodes and manifests change. Providers for unmet
// requirements are assigned automatically with origin "brought", and removed when nothing needs them.
//
// An assignment uses its module's newest manifest unless it is pinned. A pin set by a rollback is released
// when the next manifest is recorded.
//
// A cordoned node accepts no new assignments. A drain also removes the assignments that need not stay on the
// node, and saves them so that uncordoning can restore them.
//
// A report is accepted only from the broker account of the node it describes; others are recorded as
// rejected. Reports older than the stored one are ignored.
//
// [Mesh] loads all the data needed to bind requirements to providers.
//
// # Joining
//
//   - The method nodes/join needs no operator token. A nonce, stored as its SHA-256, proves the invitation, and a
//     signature proves possession of the node's keys. The controller's clock decides expiry.
//   - An invitation for cloud-init also lets its holder download one build of mesh-host, until it is used or expires.
//   - The response is stored sealed and replayed to the same keys, even after expiry, because the machine may crash
//     before saving it.
//   - A new generation exceeds both the last pushed and the last reported one. A machine that rejoins would otherwise
//     reject it as old.
//   - Clones are detected by alternating sessions. A restarted host never reuses a session name, but two machines
//     each keep theirs. It takes three returns to an old session, since a delayed report can cause one or two.
//     Machine IDs are copied with a disk, and addresses change.
//   - The controller stores the broker's salted password hashes, so it can recreate lost accounts. It deletes an
//     unknown account only after ten minutes, because a new one may not be recorded yet.
//
// # Private addresses
//
// Each node has a number that is never reused. Its private address is that offset in the mesh's range. The default,
// 100.80.0.0/12, is part of the carrier-grade NAT range (RFC 6598), which local networks rarely use. Hashed IPv4
// addresses would collide at around 2,000 nodes, and containers on a default bridge have no IPv6. The private network
// itself consists of two ordinary modules, wireguard and resolver.
package inventory
