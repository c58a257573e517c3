// Package dispatch is the extension that sends one-off commands to hosts, such as reading logs or restarting
// a container. Desired state is handled by package delivery instead.
//
// A command is a database row, written in the caller's transaction. The command.deliver reconciler signs and
// publishes it only while the host is consuming its queue, because a message waiting in the broker could not be
// cancelled, and could run a week later. For the same reason it reads the command's state again before each attempt
// to send it. The host responds when it accepts the command, and again with the result.
//
// A periodic sweep expires commands that were not accepted or completed in time, and resends those that were
// published but not accepted. Hosts deduplicate by command ID, so a command delivered twice runs once.
//
// Results are stored for only ten minutes, because they contain program output.
//
// A response's signature is a header. Unsigned responses of attested kinds are rejected.
//
// An outdated host gets only the kinds with [command.Kind.AnyProtocol]. The others fail when they would be published, so a command
// for a node that is off still runs if the node returns upgraded.
//
// `mesh exec` exists because the alternative is SSH access everywhere. It is limited to containers, signed for one
// node, expires, and emits an event. A host can be configured to refuse it. Its input and output travel in a stream;
// see package reconcile/internal/machines/streams.
package dispatch
