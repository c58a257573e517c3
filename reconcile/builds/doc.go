// Package builds is the controller extension that queues builds and records their results.
//
// Each request is a database row that stays pending until it has a result. The build.publish reconciler
// publishes the job to the builders' queue. The database is the source of truth, so build.sweep republishes
// pending jobs if the queue loses them.
//
// A result is recorded once per correlation ID, whether or not the requester is still waiting. It is accepted
// only from a builder's broker account and only for a requested build. A job that keeps crashing builders is
// dead-lettered and recorded as failed.
//
// A result with a new manifest makes it the module's current manifest and recomposes the declarations of the
// module's nodes. Nothing is pushed.
//
// Progress messages arrive on this process's reply queue and are buffered in memory only. Anything that must
// persist is part of the result.
package builds
