// Package dispatch is the extension that sends one-off commands to hosts, such as reading logs or restarting
// a container. Desired state is handled by package delivery instead.
//
// A command is a database row, written in the caller's transaction. The command.deliver reconciler signs and
// publishes it only while the host is consuming its queue, because a message waiting in the broker could not
// be cancelled. The host responds when it accepts the command, and again with the result.
//
// A periodic sweep expires commands that were not accepted or completed in time, and resends those that were
// published but not accepted. Hosts deduplicate by command ID, so a command delivered twice runs once.
package dispatch
