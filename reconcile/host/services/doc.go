// Package services supervises a node's services, which are native processes that need no container engine.
//
// Each service has a record on disk and runs in its own session, so it survives the host, and the next host
// process adopts it ([Open]). A service starts as a launcher: a copy of the host binary that waits until the
// record is saved and only then executes the service's program. No service can therefore run unrecorded. If a
// record is lost later, an environment variable still identifies the process.
package services
