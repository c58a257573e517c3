// Package succession upgrades the host binary, and rolls back if the new one does not work.
// Containers and services are unaffected, because they do not depend on the host process.
//
// systemd, an operator and the guard (a watchdog process) always start the installed binary. It reads
// the [Record] and executes the binary that should run ([Elect]): the one on trial, or else the last
// one known to work. Any restart or reboot therefore recovers a machine from a broken upgrade.
//
// An upgrade has these steps:
//
//	prepare    copy the new binary, check that it prints its version, and record it as on trial
//	guard      the old host exits and leaves a guard, which ensures that a host starts ([Watch.Guard])
//	elect      run the binary on trial, once
//	report     after its first pass and confirmed report, it becomes the current one ([Record.Report])
//	roll back  if it exits or does not report in time, record the cause and run the previous binary
//
// [Record.PrepareRestart] replaces the first step to restart the current binary, whose file may have been updated.
package succession
