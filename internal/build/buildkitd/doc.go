// Package buildkitd runs BuildKit's daemon with a confined network, a bounded cache and a process limit.
//
// The same executable runs in three roles. As the supervisor ([Daemon.Run]), it stays in the machine's namespaces and
// relays traffic. As the init process of new PID, mount and network namespaces, it is started by the supervisor and
// runs buildkitd. As a CNI plugin, it is started by buildkitd to set up each build step's network.
//
// The supervisor also relays the clients' connections, so it can stop an idle daemon, which saves its memory.
//
// # Deployment
//
// Package pinned compiles buildkitd once per machine, and the installer imports it as local.mesh/buildkit. In the
// module builder, the container buildkit-files copies it to the node, and the service buildkit runs it with the
// engine's runc or crun.
//
//   - It ships as an image, which is pinned and backed up like any other. A bundle would be recompiled in every mesh
//     after every recipe change, and an archive would add 58 MB to the repository that each core build clones.
//   - It runs as a service, because some engines and older hosts cannot start privileged containers.
//   - It is part of the module builder, so proxies and mirrors are configured once and an upgrade needs no new
//     assignment.
//
// # Isolation
//
// The daemon has no registry access. Bases and results travel over the builder's session, so ADD cannot use a
// registry token. If the daemon dies, the kernel kills the steps in its PID namespace and releases their mounts. The
// supervisor removes the only other external state, the cgroup mesh-buildkit-*.
//
// The daemon and each step have a network namespace with only loopback. The CNI plugin opens listeners there and
// redirects outbound TCP to them with one nftables rule. Package relay checks the original destination and dials it
// from the machine.
//
// A bridge would need a free subnet, forwarding, and rules in a firewall that other tools rewrite, and could not
// reach a resolver or proxy on loopback. The relay leaves the machine's network alone, isolates steps and fails
// closed. In exchange, only TCP and DNS work, and a client sees a reset instead of a failed connect, so it may not
// try a name's next address.
package buildkitd
