// Package appbackup is the extension that backs up modules' data with restic, and restores and moves it.
//
// Every operation is a run: a stored list of steps, each of which is a command to a host or a release. A step is
// recorded in the transaction that starts it, so a controller that takes over neither loses nor repeats it. Package
// reconcile/host/internal/appdata runs the commands, and package internal/protocol/backupstore defines what is at the
// target.
//
// # Runs
//
//   - A run needs no client. Each step names the steps that undo it, and after a failure they are appended in reverse
//     order.
//   - Once the release that starts the module has succeeded, nothing is undone, because the module may have accepted
//     writes. If that release fails or is cancelled, the run is undone, even if one of several replicas has already
//     served requests on the new data. Those writes are lost.
//   - A cancellation fails the current or next host command, unless the module has started again. It does not end a
//     step that waits for a release or a running job, so the module stays stopped until that wait is over.
//   - Stopping is `mesh stop`. The host would restart a container that was stopped in any other way, and so would a
//     reboot.
//   - Relocating stops the module in the same release, because a lost node cannot confirm a separate stop.
//   - The host downloads the mesh's own backup from the controller, whose container has no restic and no mounts. The
//     ticket is valid during that step.
//   - The target has the authoritative list of backups. The controller only caches it, and a restore reads it again.
//     A mesh that was restored from an older backup therefore finds the newer ones.
//
// # Keys
//
// The CLI derives a secret from the recovery key with HMAC-SHA256, and the controller derives each repository's
// password from that secret. No machine's loss loses a password.
//
//   - The operator has the recovery key.
//   - The controller has the secret and the S3 credentials, in its encrypted store. It cannot decrypt the mesh's own
//     backup.
//   - A node gets the password of one module and the S3 credentials, sealed in each command. It cannot derive another
//     module's password. A node that lists a module's backups receives its password too; the controller prefers the
//     one that prepared the target.
//
// A node that has the S3 credentials or the mount can delete any backup. Only the storage's own versioning or
// snapshots protect against a compromised node.
package appbackup
