// Package streams is the extension that connects operators to nodes for `mesh exec`, `port-forward`, `ssh` and `console`.
//
// One request authorises a stream and becomes its client's connection. The controller that holds this connection
// sends the node a command with its own address and a ticket, so the host arrives at the same process, and a stream
// needs no row in the database and cannot outlive its controller. Package internal/protocol/stream has the wire
// protocol, and package reconcile/host/streams the host's side.
//
// # Opening a stream
//
//  1. The CLI posts to tunnels/exec or tunnels/forward with "Upgrade: mesh-tunnel/1". The method is authorised and
//     audited like any other.
//  2. Its transaction enqueues a signed command. The payload is sealed to the node, and holds the controller's
//     address and CA fingerprint, a random ticket, and the program or ports.
//  3. The controller responds with 101, and reports the command's delays or failure on that connection.
//  4. The host connects to /tunnels/attach over pinned TLS and presents the ticket. The command then succeeds.
//  5. The controller relays bytes between the two connections. The program starts when the CLI asks for it, so a late
//     command runs nothing.
//
// The dashboard's terminal is a client in the controller's own process. [Streams.Dial] replaces its HTTP request.
//
// The host stores no address or certificate: the command's signature vouches for both. Nodes that joined earlier, the
// first node and a mesh that was restored at another address need no configuration. The pin is the CA's, so the
// certificate can be renewed. The controller's container uses the node's network, so its address is the node's.
//
// The broker can only delay or drop the command. It cannot read the ticket or the arguments, or change the address. A
// ticket is valid once, and only while its client waits.
//
// The CLI reads no
// input until the stream is open, so it can still fall back.
//
// # SSH
//
// A login needs a stream, and a certificate for five minutes that names one machine. Streams are authorised again while they
// are open, so there is no revocation list. A VM's stream is a forwarded port, and its console a program. A node has a command
// of its own, so that its "refuse" list can name it.
//
// # Limits of exec and forwarding
//
//   - Open streams: 32 for each operator and 256 in all, on each controller; 64 on each node.
//   - One mesh port-forward: 64 ports and 256 connections; further connections wait.
//   - Wait for an unreachable node: --timeout, at most 15 minutes.
//   - A command with its arguments: 1 MiB.
package streams
