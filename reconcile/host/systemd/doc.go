// Package systemd installs the host as a systemd service, and puts each service that the host runs in its own scope
// unit. It uses systemd's private socket, because small machines have no message bus and the output of systemctl is
// not meant for programs.
//
// # Units and scopes
//
//   - Each service gets a scope in mesh.slice, where it can be listed and limited and survives the host's unit. If
//     systemd refuses, the host logs that, and KillMode=process still protects the service.
//   - The scope's name includes the PID, because systemd may still know the previous scope after a restart.
//   - A scope, like the host's unit, keeps running when the kernel kills one of its processes for lack of memory.
//   - At shutdown the host stops first, so that it does not restart services.
//   - A node under the temporary directory gets no unit, and ConditionPathExists skips a node whose directory is
//     gone.
//
// Tests cover start, restart, kill, reboot and stop with systemd 252 as PID 1 of a container, on cgroup v1. The
// platform tests (e2e/platforms) install, join and reboot virtual machines with systemd 257 and cgroup v2.
//
// # Debian packages
//
// `make packages` builds packages of the host and the CLI, with man pages and completions generated from the command
// tree. The host does not start until the machine has joined. An upgrade restarts it under systemd, without affecting
// modules. Removing or purging the package stops no module and deletes no keys or data, so that a mistake with apt
// cannot stop a database.
package systemd
