// Command tunnel connects this machine to the mesh's private network. It creates a WireGuard interface with
// the node's private address, and adds every other node that has one as a peer.
//
// Mesh writes the node list to a file on each push, and tunnel polls that file every second. It uses kernel
// WireGuard if available, and a userspace implementation otherwise. A node without a private address gets no
// interface and uses the unencrypted network, which the log and the health check report.
//
// With --check, it prints the status of a running tunnel's interface and exits.
//
// # Design
//
// The controller generates each node's key pair as a module secret. It seals the private key to the node and stores
// the public key. ${module.nodes} lists the module's nodes with their addresses and public keys, so a membership
// change affects only modules that use it. Generating keys on the node would take two pushes and gain no security,
// because the controller can declare any peer anyway. Reusing the node's sealing key would expose all its secrets to
// this program.
//
// A node without the capability "tunnel" uses its ordinary address. The controller decides this when it composes
// declarations. Falling back after a failed attempt would let an attacker disable encryption by dropping packets.
//
// This program and the resolver are services. Both need the machine's network, devices and the right to change them,
// so a container would isolate nothing. The engine would also refuse to start one whose device is missing, and an
// engine restart would take the tunnel down.
package main
