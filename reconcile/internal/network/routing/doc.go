// Package routing is the controller's side of the ingress. It obtains a certificate for every pushed route, and sends
// each ingress a table of the mesh's routes, peers and certificates.
//
// # Routing table
//
//   - The table is a command, not part of a declaration. Otherwise a renewal or a moved replica would need a push to
//     every node. It is signed, sealed to the node and always complete. The broker limits it to 11 MiB.
//   - Hosts confirm it in their reports. The controller resends until the reported version matches, which covers lost
//     commands, deleted files and restored databases alike.
//   - It lists pushed routes, recorded in the transaction of the push. A dropped route stays until its node has
//     applied the change, so a failed release that renames a host does not take the old name's certificate away.
//   - A stopped module's routes stay, so that its certificates are renewed and ingresses can serve a maintenance page.
//   - A release waits for confirmation before it removes a replica and before it finishes. Most releases do not
//     change the table, and wait for nothing. A node that does not report within 15 seconds of a table is skipped, or
//     a dead node would block its own replacement. So is one that `mesh doctor` reports as ingress.outdated, or one
//     full disk would fail every deploy in the mesh.
//   - Host names are checked three times by one function: when assigning, when composing, and under a lock when
//     pushing.
//
// # Passwords and conditions
//
//   - They are set by operators and not in module.json, so a branch cannot open its preview.
//   - A declaration says only that a route has one, so that the route is closed from its first request, whatever the
//     table's age. The table carries the hash, so changing a password needs no deploy.
//   - It also carries the address lists and forward authentications. A changed one gets another ID, and so needs a deploy, whose
//     plan shows it. Package protection gives them to routes.
//
// # Exposed services
//
//   - The dashboard, the API, the metrics and incoming webhooks can have routes too. The table lists each controller as
//     a peer, and [Gateway] accepts tunnels as an ingress would. That gives mutual TLS and failover, needs no ingress on
//     the controller's node, and works with older ingresses. An older controller fails the handshake, and exposes nothing.
//   - The controller decides for each tunnel what is exposed, so a stale table opens nothing. It trusts X-Real-IP only there.
//   - Webhooks also pass through the controller, to the loopback port of its node's catalogue, which has no TLS.
//
// # Certificates
//
//   - The controller orders them, with acmez. Running certmagic in each ingress would need shared storage and locks
//     that nodes can write. The work queue's lease already gives one order per name, and nodes need neither the
//     account key nor outbound access.
//   - Challenges are stateless. An HTTP-01 response is the token plus the account key's thumbprint, so nothing is
//     distributed per order.
//   - With a DNS provider, names one label below its domains share a wildcard order. Only those domains use DNS-01: a
//     customer's domain is usually at another provider. The provider is not in mesh.json, being useless without its credentials.
//   - An HTTP-01 order waits up to five minutes for a newly assigned node's ingress. DNS may point there already, and
//     CAs limit failed validations.
//   - The account's URL is stored for each CA, because some accept a binding only once and refuse a lookup without one.
//   - A new certificate's renewal information is first requested after six hours, so that a CA that always asks for a
//     renewal cannot cause an endless series of orders.
//   - There are three unrelated roots: for Mesh's servers, for routes, and for ingresses calling each other. A module
//     chooses its host names and could ask for controller.mesh, so no Mesh component trusts the route CA. The last
//     two roots are created on first use, which also works in an upgraded mesh.
//   - Ingresses share one peer identity, since each already holds every route's key. Mesh does not revoke it when a
//     node leaves.
//   - Private keys are in the controller's secret store, encrypted, and so are part of backups.
//
// An order times out after 90 seconds, or 150 with DNS-01, and is retried after 2, 8 and 20 minutes, then hourly, and
// daily after a day. For DNS-01, the controller waits until the zone's name servers, or those in --name-server, return the record over TCP.
package routing
