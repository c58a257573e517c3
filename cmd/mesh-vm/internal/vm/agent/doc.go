// Package agent has both ends of the link between mesh-vm on the node ([Link]) and its copy in the guest ([Agent]), which runs
// commands, copies files and forwards ports.
//
// # Protocol
//
//  1. The link is a virtio serial port. It has no notion of a connection, and may hold stale bytes after a reboot. The agent
//     therefore writes a greeting with a random token, and skips its input until the supervisor has echoed it.
//  2. The port then carries the protocol of package stream, as a multiplexer: each call of the program is one connection.
//  3. A connection starts with a vm.Request on one line. It then carries that protocol again, between the agent and the
//     operator's client.
//
// # Trust
//
// The guest may have replaced the agent. It cannot open a connection, and neither the host nor the controller parses what it
// sends. The supervisor does, without privileges and within the VM's limits, and stores at most [MaxReport] bytes of it. The
// client trusts it no more than the output of any command; see package filecopy.
package agent
