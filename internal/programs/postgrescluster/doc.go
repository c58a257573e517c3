// Package postgrescluster is the program mesh-postgres-cluster. It runs the modules postgres-cluster and postgres-cluster-proxy.
//
//	serve    supervises one member's etcd and Patroni
//	proxy    forwards a node's connections to the leader
//	check    is a member's health check
//	recover  restarts the cluster from this member, after the others are lost
//
// Patroni chooses the leader through etcd, and PostgreSQL replicates. This program only starts them, and makes etcd's members
// follow the module's nodes. Package reconcile/internal/protocol/dbcluster describes the controller's side.
//
// # Why no write is lost
//
// Patroni runs in its strict synchronous mode: a commit waits for one standby, and only that standby can be promoted. A leader that is
// cut off therefore acknowledges nothing, however long it takes to notice. No timeout in this program affects that.
//
// That leader must also not take its role back. A member therefore restarts Patroni after a partition, and start_patroni.py corrects
// the version that would.
//
// # Membership
//
// Members poll each other's status, which includes the list of nodes that their host gave them. Lists differ during a deploy, and a
// node that was unreachable has an old one, so no member acts on its own list alone.
//
//   - A cluster is founded only if every listed node responds, has the same list, and has no data. A replacement that cannot reach the
//     others thus never starts an empty database.
//   - The member with etcd's leader adds and removes members, when a majority of the voters list them or lack them. A new member is a
//     learner until it has caught up, so a failed join does not affect the quorum.
//   - A member that the majority lacks hands over its roles and stops Patroni before it is removed. That includes a forgotten node.
//   - A member that has lost etcd's data is removed and added again, because Raft forbids it to vote under its old ID.
//   - PostgreSQL's data is deleted only to copy it again, while a leader and its synchronous standby have it.
//
// # Connections
//
// All ports use TLS. The status needs a token, which the proxies have too. etcd, Patroni's API, replication and the superuser need a
// certificate from a CA that signs only members, so there is no password to rotate.
//
// Each member has a Unix socket that leads to the leader's own. The provisioner and the host's backup commands therefore work on any
// member as they do with the module postgres.
//
// The proxy is not HAProxy, because it must learn of new members without a push, and because it holds new connections during a failover
// instead of refusing them. It also spares the applications' nodes a large image.
package postgrescluster
