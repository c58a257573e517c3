// Package services supervises a node's services, which are native processes that need no container engine.
//
// Each service runs in its own Unix session, so it keeps running when mesh-host exits. The next mesh-host
// process adopts it from a record on disk ([Open]). If the record is lost, an environment variable still
// identifies the service's process.
//
// No service can start without a record. Its process begins as a launcher, a copy of mesh-host. The launcher
// waits until the record is saved, and only then executes the service's program.
//
// The host supervises services itself, even under systemd. Machines without systemd need a supervisor anyway, and a
// second implementation of health windows, rollback, crash-loop detection and adoption would make a declaration's
// meaning depend on PID 1.
//
// In a handover, the new process's record lists its predecessors, and none is stopped until it is healthy. A rollback
// is one more handover. Reinstating a predecessor would be unsafe, because a host that was killed may already have
// signalled it.
package services
