// Package work implements the PostgreSQL-backed work queue and the workers that run reconcilers.
//
// Each queued key is one row of mesh.work. Enqueuing it again increments the row's generation. A finished run
// deletes the row only if the generation is unchanged, so a key that is enqueued during its run is run again.
// Claiming a key needs no write: each key belongs to one of 256 shards, each shard is leased to one worker,
// and that worker tracks its running keys in memory. If it dies, the keys stay due for the next lease holder.
// Finished keys are acknowledged in batches, in one statement that also verifies their leases: a busy worker
// commits once for many keys, and an idle one commits immediately.
//
// A lease has an epoch that increases with each takeover. Every reconciler transaction is fenced: it starts
// by locking the lease's row FOR SHARE at the expected epoch ([Leases.Fence]). A takeover updates that row,
// so it cannot happen until the transaction ends, and a former holder cannot commit no matter how long it was
// paused. Only the database's clock (mesh_now) decides whether a lease has expired.
//
// Shards are distributed over the live workers of a role by rendezvous hashing, so only a dead worker's
// shards move. An unsharded reconciler runs under a single lease, singleton:<name>.
//
// Workers are woken in-process and by NOTIFY, and poll as a fallback. A lost wake-up costs one poll interval,
// and a lost row is restored by the periodic resync.
package work
