// Package lab simulates several machines on one Linux host. Each has its own network, file system,
// processes and container engine, and all are connected by a bridge.
//
// A machine is a set of namespaces owned by its init process (machine.sh). Killing init kills every
// process on the machine, like a power cut. Its files are stored in the lab's directory and survive
// a restart.
//
//	/etc /usr /root /var/lib …   writable overlay on the real machine's directories
//	/srv /tmp /var/tmp           private
//	/run                         private, emptied on boot
//	/var/lib/mesh, /etc/mesh     private; the real machine's content is hidden
//	/usr/src/mesh                the Mesh checkout, read-only
//	anything else                shared with the real machine
//
// Booting a machine starts its container engine and every Mesh host that is installed on it.
//
// A lab's only state is its directory. Machines are found by their init process and the bridge by the
// lab's number, so Up and Down also work after an earlier call was killed. An owned lab stops when the
// process that created it exits, and the next Up removes its files and network.
//
// [Machine.PutBehindNAT] and [Machine.EnableUFW] make a machine resemble a rented server.
//
// An extra machine named git has no engine. It serves and accepts pushes at http://git/NAME.git.
//
// # Design
//
//   - Namespaces start fast enough for `make test-long`, whose tests in e2e/lab share one lab. Machines share a kernel, so
//     power loss never drops unsynced writes.
//   - Overlays avoid building an image that would go out of date. /var/lib/docker cannot be on an overlay and is
//     private too.
//   - Only the lab's network is recorded, so a killed mesh-lab leaves no stale state.
//   - Time namespaces cannot shift the wall clock, and static programs ignore LD_PRELOAD. The lab instead links its
//     programs so that package internal/clock reads an offset from a file. Programs in containers keep the real time.
//     Tests advance mesh_now() along with the offset.
package lab
