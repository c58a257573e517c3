// Package jobs runs the jobs of modules and keeps their history.
//
// A run is a row that a release, a schedule or an operator creates. The controller sends it to one node as a command,
// and the host reports its output and outcome. No run is ever retried or sent to a second node. The host's side is
// reconcile/host/job*.go.
//
// # Runs
//
//   - A run is a command, not desired state. Hosts repeat work until the machine matches, and every replica has the
//     same resources. Jobs are in declarations only so that plans show them, their images are retained and schedules
//     follow what was pushed.
//   - The command carries the composed job and the module's files, because a release job runs before its release is
//     on any node.
//   - The command ends once the host has stored it. Output and outcome follow as signed status messages. A long run
//     therefore occupies no command worker, its log survives the loss of the node, and a late outcome is still
//     accepted.
//   - Each status holds the whole end of the log, so lost, repeated and reordered messages need no repair. Long logs
//     are sent less often.
//   - The host records the start before it asks the engine, and afterwards only observes the container. A crash
//     between the two gives "unknown": a container that looks unstarted may have run just before a power failure.
//   - A run has a latest start time. The host keeps its record until then and refuses to start it later, so no
//     repeated command runs twice.
//   - Silence does not end a run. A migration on an unreachable node may still be working, so the controller waits
//     for its timeout. A controller that has just started waits two more minutes, for outcomes that are still in the
//     broker.
//   - Only a job's oldest active run is sent, under an advisory lock on the job. That rules out overlap between all
//     three triggers.
//
// # Schedules
//
//   - Only the next due time is stored, and it advances in the transaction that creates the run. Definitions are read
//     from the declarations once a minute, so no deploy, rollback or drain has to maintain them.
//   - robfig/cron parses and matches, but does not handle daylight saving. In Europe/Paris it drops "30 2 * * *" on
//     one day in spring and returns it twice on one in autumn. [schema.Schedule] matches wall-clock readings instead,
//     and maps each to the first instant that reaches it.
//   - Package schema embeds the time zone database, so validation works in images that have none.
//
// # Mounted directories
//
// A sync-to directory changes only with the replica. If a mounted directory has a declared file that is not on the node
// yet, the job sees only the declared files in it. Where that would discard writes to a data directory, the run fails
// instead.
package jobs
