// Package failover connects to whichever of a service's addresses responds, and detects connections to machines that
// have lost power. Such a machine sends no reset: its packets simply stop.
//
// PostgreSQL, RabbitMQ and S3 replicate the mesh's state. Mesh only has to find a server that works, notice when it
// stops, and repeat what was interrupted. docs/operations/high-availability.md has the procedure. Package
// reconcile/internal/network/endpoints explains how clients learn addresses, reconcile/apiclient how calls are repeated, and
// registry/server how registries share a bucket.
//
// # Finding a server
//
// A machine that loses power refuses nothing, so trying addresses in turn would cost a timeout for each connection.
// Clients of the broker, the registry and the controller start with the last address that worked, and add the next one
// every 500 ms until one connects. A load balancer would be one more server to make redundant.
//
// A credential names its first server in url and the others in addresses. Older hosts and builders ignore that field,
// and keep using the first.
//
// # Detecting a dead machine
//
//   - A PostgreSQL client chooses the host in the URL that accepts writes, and a registry client any registry that
//     shares the bucket. Both detect a dead machine after 10 s, by TCP keepalives and TCP_USER_TIMEOUT.
//   - A broker client chooses any node that accepts the login, and detects a dead one after 15 s, by AMQP heartbeats. A
//     TCP timeout would also close a connection that an alarm has blocked.
//   - The CLI chooses a controller that passes /readyz, and detects a dead one after 10 s, by HTTP/2 pings.
//
// Keepalives alone are not enough, because the kernel sends none while data is unacknowledged. TCP_USER_TIMEOUT also
// ends a connection to a live database or S3 server that stops reading for 10 s while the buffers are full. A restore,
// move or upload to such an overloaded server fails, and must be repeated.
//
// Each database session asks the server for the same timeouts. The server therefore releases a dead controller's row
// locks, and a dead catalogue's leader lock, after 10 seconds. Connect directly, or through a proxy in session mode:
// LISTEN and the leader lock belong to a session.
//
// An external broker is verified against a CA and its host name, because its operator replaces its keys.
package failover
