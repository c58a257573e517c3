// Package ingress is the reverse proxy that serves a mesh's routes on one node. Package control defines its inputs.
//
// A request passes through handler.go (routing), proxy.go (copying), headers.go (rewriting) and failover.go (the choice
// of a replica) to backend.go, or through tunnel.go to another node.
//
// The routing table is replaced atomically, so a change touches no listener or client connection. Mesh has its own
// proxy because a deploy must know when the old backend has drained.
//
// # Inputs
//
//   - The host writes the input files, then notifies every ingress process. The same call works before the ingress
//     starts and while two overlap, and no state is transferred in an upgrade. A process creates its control socket
//     before it reads the files, so it misses no change.
//   - A backend is tied to its container's process, by boot and start time. The engine reuses addresses, and a stale
//     one could lead to another application. The check runs for each new connection.
//   - Idle backend connections last one second. If the application closed one first, a POST could be lost with no way
//     to tell whether it had arrived.
//
// # Forwarding
//
// A forwarded request travels through a tunnel: an HTTP/2 stream that the peer joins to a new connection to its
// replica. The peer confirms that connection before the request is sent. A dead peer, a stale table and a draining
// replica are thus all failures to connect, after which any request can go elsewhere without being buffered. Ordinary
// proxying could not tell whether a silent peer had received a POST.
//
// The price is a round trip and a backend connection for each request; see docs/reference/performance.md. A peer
// never forwards again, so there are no loops.
//
// # The controller's API
//
// With [Config.PassController], a TLS connection for the controller's server name is not decrypted (passthrough.go). It
// travels through a tunnel, whose mutual TLS lets the controller trust the client address that the ingress reports.
//
// # Speed
//
// Package net/http parses and formats every message. The ingress saves the work around that: pool.go sends ordinary
// requests without changing goroutines, proxy.go copies less than [net/http/httputil.ReverseProxy], batch.go joins
// HTTP/2 frames into one write, and socket.go keeps reads and writes on their thread.
//
// # Compression
//
//   - The ingress that the client called compresses, so tunnels and older peers are not involved.
//   - Ranges, encoded or signed bodies, event and gRPC streams, and responses with "Cache-Control: no-transform" or
//     "X-Accel-Buffering: no" are left out. A body without a length counts as a stream unless it ends or reaches 32 KiB
//     within 10 ms.
//   - A response that finds no free encoder is sent as it is. Slow clients can thus neither exhaust memory nor delay others.
//   - A strong ETag gets a suffix, which is removed from conditional requests. Weakening it, as nginx does, would break
//     If-Match, and revalidation with applications that compare strings.
//
// # Protected routes
//
//   - The ingress that the client called checks the address (conditions.go) and the password (passwords.go), and asks the sign-in
//     module (forwardauth.go). The node with the replica refuses a request that was not checked as its container requires
//     (pass.go). An ingress that is too old, or has a stale table, can therefore only fail to serve a protected route.
//   - During a deploy that changes a route's protection, the table is ahead of the container. Its node then has other ingresses hold
//     the requests that only the next container will accept.
//   - A password covers the other modules' routes below its path too. A condition does not, so a sign-in module can serve its
//     callback on the application's host name.
//   - Each process limits wrong passwords by itself (guesses.go), so the limit needs neither the controller nor other nodes.
//
// # Upgrades
//
//   - The successor receives the listening sockets over the control socket. SO_REUSEPORT would reset the connections
//     queued on the socket that closes. Both processes accept until the host stops one, so a failed successor needs
//     no handover back.
//   - The old process asks clients to leave. HTTP/1.1 responses carry "Connection: close". Idle connections are
//     closed only after five seconds without any request. A request sent at that very moment can fail, as with any
//     idle timeout.
//   - HTTP/2 clients get a GOAWAY with the highest stream ID, which refuses nothing already sent. Package net/http
//     cannot send one, so the ingress inserts it between that server's frames.
//
// # Unhealthy replicas
//
// After a failed health check, the host checks a container with routes every second. Three failures in a row, or the
// retries of a HEALTHCHECK, take it out of the ingress until a check passes. If the checks time out and no other
// replica is available, requests wait for the first window seconds.
//
// # Repeating a request
//
// A request that an application may have received is repeated only if it has no body and got no response. A GET or HEAD
// is tried once more. If a reused connection breaks, these, OPTIONS, TRACE and requests with Idempotency-Key or
// X-Idempotency-Key are resent to the same container.
//
// # Judging a container
//
// The ingress retains the counts by which the host judges a container, so they survive a restart of the host. They never affect
// routing, and need no timer while no request waits. [control.Counts] defines them.
//
//   - The ingress that the client called classifies each request (meter.go), because only it sees the client and parses the
//     response. The replica's node records the result (account.go). A peer posts it there in batches (reports.go), so the requests
//     that an ingress of release 0.6 forwards are not counted.
//   - A repeated request counts once in each container that it reaches, with the result of its first attempt there.
//   - A retired backend's broken responses are no errors, because the host stops its container.
//   - A container's history (history.go) outlasts its routes by an hour. A route's waits and paths (profile.go) outlast its last
//     container by a day. At most 256 unused ones of each are retained.
//   - A request is slow after the longest of two seconds, ten times the route's p90, and three times the longest successful wait for
//     its path. Beyond 30 seconds, twice these times are enough. In its first minute, a container sets them only for a route or path
//     that it was the first to answer.
//   - A route retains 256 paths (paths.go), in about 16 KiB and the text of the popular ones. Their counts and waits halve each day.
//
// # Request counts for charts
//
// Once a minute, and when it stops, the ingress writes each module's request counts to a file for the host's reports
// (traffic.go). A process that is killed loses the counts of its last minute.
//
// # Access log
//
// The host rotates the log at 10 MiB and retains one older file. Lines are dropped and counted if the disk is too slow
// or the file reaches 256 MiB.
package ingress
