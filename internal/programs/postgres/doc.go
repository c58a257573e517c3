// Package postgres is the program mesh-postgres. It is the provisioner of the module postgres. It creates a role and database for each module that Mesh
// grants access.
//
// Mesh writes one file per login to the grants directory, and removes it when the login is no longer
// used. Each pass reconciles the server with that directory:
//
//   - For each grant, the role exists, can log in and has the grant's password. The role of a per-node
//     grant owns its database. That of a shared grant acts as the owner, a role with the database's name.
//     No other role may connect to the database.
//   - Each shared grant gets a receipt, for which the host waits.
//   - When a grant disappears, its role loses LOGIN. The role and database are kept, because the grant
//     may have been revoked by mistake. Only a drop request deletes them.
//
// The provisioner recognises its roles by their comment and never modifies others: a grant for such
// a role is rejected and logged. It retries while the server is unreachable. If the directory does
// not change, it checks the server every 30 intervals to repair external changes.
//
// PostgreSQL reads the superuser's password file only when it initialises its data directory. If the
// file changes later, after a secret rotation or a rejoin, the provisioner sets the new password over
// the server's Unix socket, which only root can access and which requires no password.
//
// # Receipts and drops
//
//   - The provider's host waits for a receipt so that "applied" means that the login exists. A health check could not
//     identify the grant that failed. A host of the first release does not wait, so consumers must retry there.
//   - A refusal is reported per consumer. Otherwise one module's lost database would fail the releases of all others
//     on that server. A grant is refused if its module differs from the comment on the owner role.
//   - A provider opts in by declaring the receipts directory. The first release's catalogue would reject a new field
//     in module.json.
//   - Dropping is a command that expires. In a declaration it would need a push, and a rollback could repeat it on
//     new data.
//
// # Connection limits
//
// Each database may have half of the server's connections. Limits that add up to the server's would be too small with many modules, and
// two halves fill it. So each pass counts the connections, and lowers the limit if the modules would not fit beside the control plane's
// reserve. Only while they occupy that reserve does it close connections, of the largest users. PostgreSQL's reserved_connections needs
// version 16 and a restart, and would not protect a third module.
//
// # In a cluster
//
// Each member of postgres-cluster runs a provisioner, and all of them work on the leader. A member's grants may be outdated: its node
// was unreachable, or its host has rolled back an update. So each pass stores the member's grants in the database, and a login is
// enabled or revoked only when a majority agrees. A receipt then means that the database exists and that the member has voted.
//
// # TLS
//
// Before it applies the grants, the provisioner installs the server's TLS certificate, if --tls asks for that.
//
//   - It writes to the data directory and reloads. Options on the server's container would replace that container in
//     every existing mesh. It rejects plaintext only after a TLS connection has succeeded.
//   - A consumer's URL has only sslmode=require. Drivers disagree on everything stricter, and a path in the URL would
//     not work outside the container. The CA therefore arrives through environment variables.
//   - The CA is derived from the controller's key (package internal/pki/issuer). Its certificate changes only by rotation, because
//     it is part of the consumers' container definitions.
//   - Enabling TLS issues new logins, like a rotation, so running replicas keep working until they are deployed.
//
// The controller's side is in packages reconcile/compose and reconcile/internal/model/secrets. docs/reference/compatibility.md lists
// the effects of rolling back the controller or the provisioner.
package postgres
