// Package appbackup is the extension that backs up modules' data with restic, and restores and moves it.
//
// Every operation is a run: a stored list of steps, each of which is a command to a host or a release; see [stepKind].
// A step is recorded in the transaction that starts it, so a controller that takes over neither loses nor repeats it.
// Package reconcile/host/internal/appdata runs the commands, and package internal/protocol/backupstore defines what is at the
// target. Package survey lists each module's data, and package recovery brings all modules back after the loss of a machine.
//
// # Runs
//
//   - A run needs no client. Each step names the steps that undo it, and after a failure they are appended in reverse
//     order.
//   - A restore or move holds its modules; see package moduledata. Before its first step it waits for their earlier
//     releases and their running jobs, and is then planned again.
//   - A move dumps the data only when every replica has confirmed its stop. A restore can do without an unreachable
//     replica. If the database changes place, that replica's login for the old one is revoked.
//   - The commit point is the first replica that is healthy on the new data, or whose outcome is unknown. After it,
//     nothing is undone. Before it, a replica may already have written, so undoing renames the new data and reports where
//     it is.
//   - A cancellation fails the current step, unless the module is already being started.
//   - Stopping is `mesh stop`. The host would restart a container that was stopped in any other way, and so would a
//     reboot.
//   - Relocating stops the module in the same release, because a lost node cannot confirm a separate stop.
//   - The host downloads the mesh's own backup from the controller, whose container has no restic and no mounts. The
//     ticket is valid during that step.
//   - The target has the authoritative list of backups. The controller only caches it, and a restore reads it again.
//     A mesh that was restored from an older backup therefore finds the newer ones.
//
// # A recovery from a file
//
// It marks and stops the modules that have lost data as one from a target does, but restores and pushes nothing. Once an operator has
// restored or adopted the data, it cancels its own stops (recovery_manual.go).
//
// # The schedule
//
// A time of the schedule only marks modules as due. A module stays due until it has a backup, so one that was busy or has failed is
// tried again. Scheduled backups are frequent, so the refusal that one causes has a reason for which a client can wait. They are not
// interrupted instead, because a host may be pruning the repository that the next run would read. Each node runs one at a time.
//
// A dump locks its tables until the target has accepted it. A migration would wait for those locks, and every query behind the
// migration. So whichever comes second waits, except that a release stops a scheduled backup (give_way.go). After that has happened
// twice, the backup dumps to the node's disk first (dump_first.go).
//
// The mesh's own backup is also due after each change (mesh_changes.go), and so is a module with new data (new_data.go).
//
// Without a target, a backup writes a restore point instead, and each module is due an hour after its last (point_schedule.go).
//
// # The target's writer
//
// Each command that writes to the target or lists it has a claim, which the host compares with the target's records; see package
// backupstore. The controller stores no number, only a random identity that is valid in one epoch (writer.go). A restored mesh
// therefore takes the target with its first such command, whichever run sends it. A mesh that has been replaced keeps its schedule,
// and writes restore points at its times. Stale backups are cached apart from the others, so no default can select one (stale.go).
// A rehearsal behaves like a replaced mesh, but sends no claim (rehearsal.go).
//
// # Restore points
//
// A restore point is a backup on each node that has the data. It therefore needs no target, works when
// the target is full, and is out of reach of the retention. Its only index is a row in the controller. A run writes one by
// including its pointSteps, and other extensions request one through [Points]. Only a host knows its disk, so it chooses the points
// to evict, and reports them in the result of the save.
//
// # Reading the past
//
// [Past] plans the streams that read a backup or point. They are no runs, and hold no module. chooseByTime maps a time to a state.
//
// # Versions
//
// A run's first save captures the module's version; see package moduleversion. The controller stores that record under the
// run's ID, and a host copies it to the target with the images and source, through [Handler]. A scan returns the records that
// the controller lacks, so a restore is always planned with its record. The index does not mention them, and earlier releases
// ignore their snapshots.
//
// A version changes in a release of the stopped module, before the swap. Secrets change before the first release that is no
// mere stop, and change back before the first such release of an undo.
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
// Everything at a target belongs to the key that the target was set with, also after the mesh's key has been replaced.
//
// A node that has the S3 credentials or the mount can delete any backup. Only the storage's own versioning or
// snapshots protect against a compromised node.
//
// # Restores and retention
//
//   - All the backup's databases are restored together, except one that the module no longer requires and has dropped.
//   - A restore installs each PostgreSQL extension in its former schema, and as the superuser if one had installed it.
//   - The backup of a move expires no other, but counts like any other afterwards.
package appbackup
