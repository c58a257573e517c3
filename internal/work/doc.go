// Package work implements the PostgreSQL-backed work queue and the workers that run reconcilers.
// Unlike general job queues, it coalesces repeated requests and fences its workers.
//
// Each queued key is one row of mesh.work. Enqueuing it again increments the row's generation. A finished run
// deletes the row only if the generation is unchanged, so a key that is enqueued during its run is run again.
// Claiming a key needs no write: each key belongs to one of 256 shards, each shard is leased to one worker,
// and that worker tracks its running keys in memory. If it dies, the keys stay due for the next lease holder.
// Finished keys are acknowledged in batches, in one statement that also verifies their leases: a busy worker
// commits once for many keys, and an idle one commits immediately.
//
// A lease has an epoch that increases with each takeover. Every reconciler transaction is fenced: it starts
// by taking a shared advisory lock and checking the epoch ([Leases.Fence]). A takeover needs that lock exclusively,
// so it cannot happen until the transaction ends, and a former holder cannot commit no matter how long it was
// paused. Only the database's clock (mesh_now) decides whether a lease has expired.
//
// Shards are distributed over the live workers of a role by rendezvous hashing, so only a dead worker's
// shards move. An unsharded reconciler runs under a single lease, singleton:<name>.
//
// Workers are woken in-process and by NOTIFY, and poll as a fallback, with one query for all their reconcilers. A lost wake-up
// costs one poll interval, and a lost row is restored by the periodic resync.
//
// # Periodic keys
//
// A periodic run that finds nothing to do writes nothing. The fence's lock is not in the WAL, and a serving worker times
// frequent keys in memory. Their rows are due five minutes later, as a fallback for a controller of an earlier release.
// A worker that takes over such a key runs it within one period. Requests and failures are always stored.
//
// # Use of PostgreSQL
//
// The table has few rows but leaves a dead one for every run, so its file grows until autovacuum, which checks once a
// minute, frees the space for reuse. PostgreSQL shrinks the file only when its end is empty.
//
// The queue's statements rule out table scans. PostgreSQL plans them while the queue is almost empty, and keeps the
// plans when thousands of keys arrive.
//
// All of the controller's deadlines use mesh_now. Tests replace that function, so they need not wait and the code
// need not pass a clock around. Advisory locks are scoped to a transaction, because a connection pooler can strand
// session locks.
//
// # Transactions
//
// The round trip dominates the cost of a short statement, so the pgx.Tx that extensions receive batches statements in
// two ways:
//
//   - BEGIN is sent with the first statement. A transaction without statements sends nothing.
//   - [QueueExec] holds a write until the next statement or the commit. [QueueQueryRow] does the same for a row that
//     is needed later. Plain Exec and Query are never delayed, and send the queue first, so order is preserved.
//
// This has consequences for every extension:
//
//   - A queued write's error is returned by a later statement or the commit, prefixed with the name of the write's
//     operation. The transaction then cannot commit.
//   - The arguments of a queued write must not be modified until it is sent.
//   - Side effects belong in [AfterCommit]. Its hooks are dropped if their transaction or savepoint rolls back.
//
// # Shared reads
//
// Keys that are due together can share one read ([ReadShared]). The queue detects a stale one: a change enqueues the
// keys that it affects, and a key whose generation has grown since the shared read repeats the read.
package work
