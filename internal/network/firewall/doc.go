// Package firewall describes a node's firewall, and writes the commands that open it. Package netfilter reads, tests and
// adapts the firewall of the local machine.
//
// # Design
//
// A container's connection to its own node passes the INPUT chain, even for a published port, so a default-deny firewall
// separates applications from their database. The host therefore accepts such connections, from the engine's bridges and to
// the ports of its modules only. Its rule comes after the operator's own rules and before the default, so an explicit denial
// still applies. It cannot override a native nftables chain, because a packet must pass every chain of a hook.
//
// A second such chain lets the admitted machines reach the internal servers and the controller. For any other port, Mesh reports
// the command, and the operator decides.
//
// A reload of nftables also deletes the engine's own rules. The host only reports that, because restoring them restarts Docker, and
// with it the containers of the machine's owner.
//
// # Internal ports
//
// A [Guard] drops other machines' packets for the database, broker, registry, git server and providers, and for the
// internal ports of applications.
//
//   - It is an nftables table of its own, which neither Docker nor ufw rewrites. It covers both IP versions, needs no program, and is
//     replaced atomically. DOCKER-USER would miss processes, Podman and Docker's userland proxy.
//   - It filters before the engine translates addresses, and matches only the servers' own addresses and ports, so it cannot cut off SSH.
//   - It makes no exception for established connections, so a forgotten node loses those too.
//   - It drops and does not reject: a joining node's repeated SYN then succeeds as soon as it is admitted.
//   - The host adds a port before it starts the server, and stores the rules for a unit that runs before the engine at boot.
//
// Package reconcile/internal/protocol/admission explains how hosts learn the addresses.
//
// # Public ports
//
// The engine forwards a published port's packets, so they never pass the input rules. The host therefore copies those rules, of iptables,
// ip6tables and nftables, to the prerouting hook. There the kernel evaluates them for each new connection to a public port, with the
// node's own address and port. Sending the packets through the engine's proxy instead would hide the client's address.
//
// # Rehearsals
//
// The machine of a rehearsal has production's keys, so another table refuses every connection that would leave it. That covers the
// machine's own processes too, because the controller, the ingress and some applications use its network. Package egress has the
// exception for the backup target.
package firewall
