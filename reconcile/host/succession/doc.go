// Package succession upgrades the mesh-host binary, and rolls back if the new one does not work. Containers
// and services are unaffected, because they do not depend on the host process.
//
// The originally installed binary acts as a launcher. Whenever it starts, it reads the [Record] and execs the
// right version ([Elect]): the new binary during an upgrade, and otherwise the last one known to work. The
// new binary gets only one attempt, so any restart or reboot recovers from a broken upgrade.
//
// To upgrade, the running host copies the new binary, checks that it prints its version, and records it as
// "on trial". The host then exits and leaves a watchdog process, the guard, which ensures that a host starts
// again ([Watch.Guard]).
//
// The upgrade succeeds once the new binary has reconciled the node and its first report is confirmed
// ([Record.Report]). If it exits or does not report in time, the cause is recorded and the previous binary
// runs again.
//
// [Record.PrepareRestart] uses the same mechanism to restart the current binary, whose file may have been
// updated.
//
// The command "mesh node upgrade" does so after a package has replaced the binary. There is nothing to roll back to, so
// it fails if an unexpected version starts.
//
// Overwriting the installed file could leave a broken program to start at every boot, and a resident launcher would
// cost memory and never be upgraded.
//
// The host hands over only when the updates that were in progress have ended and the broker is connected. The new version
// has 90 seconds to give each module a turn and deliver a report. A version that later keeps crashing is replaced by the
// installed one after five starts.
package succession
