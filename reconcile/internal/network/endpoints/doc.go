// Package endpoints is the extension that records the servers between which clients fail over.
//
// # Learning addresses
//
// The method endpoints/set records the controllers, the broker and the registries that share a bucket.
//
//   - The CLI receives the controllers in the header Mesh-Controllers, and saves them as addresses in its context file.
//     Join tokens list them too. Hosts need none, because each stream names its controller.
//   - Hosts receive the broker and the registries in their declarations, under keys that older hosts ignore. A host
//     stores the broker in its state directory and keeps its password. Joining again discards the stored broker.
//   - Builders reread their credential files. The controller does not keep their broker passwords, so a change of
//     broker issues new ones, and a builder is disconnected until its node is pushed. If the change fails partway,
//     repeat it, or run mesh builder issue for each builder and push.
//
// A host that follows a wrong address cannot be sent a correction, so the broker's addresses must include the one that
// the controller uses. A move lists both brokers, moves the controller, and then drops the old one. A host that is off
// for the whole move must join again. mesh-genesis move refuses to start while a host or a connected builder is too old
// to follow; endpoints/set itself does not check their versions.
//
// # Public addresses
//
// The method network/address records the address that NAT maps to a node. Listeners and stored URLs keep the local address, so
// a mesh can gain a public one without moving anything. Each recipient's copy is translated instead: see compose.Vantage.
// The controller adds the address to its certificate in memory, and the other servers are pinned or get new certificates.
package endpoints
