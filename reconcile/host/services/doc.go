// Package services supervises a node's services, which are native processes that need no container engine.
//
// Each service runs in its own Unix session, so it keeps running when mesh-host exits. The next mesh-host
// process adopts it from a record on disk ([Open]). If the record is lost, an environment variable still
// identifies the service's process.
//
// No service can start without a record. Its process begins as a launcher, a copy of mesh-host. The launcher
// waits until the record is saved, and only then executes the service's program.
package services
