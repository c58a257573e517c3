// Package extension is the framework that the controller is built from.
//
// An [Extension] contributes migrations, API methods, reconcilers, sections of node declarations, status
// handlers and self-checks. [New] registers extensions, validates everything that needs no database and
// reports all problems at once. [Host.Initialize] runs the migrations (core first, then each extension's),
// synchronises the clock and starts the extensions in order. If a Start fails, the extensions already started
// are stopped in reverse order. [Host.Stop] stops the workers and then the extensions, in reverse order.
// Sections are merged in registration order; see [Merge].
//
// A method is an [api.Call] with a handler; see [Handle]. For each call, the host authenticates the caller,
// strictly decodes the input, authorises the action on the resources it names, validates it, and runs the
// handler in one transaction. The handler's rows, events and work items commit atomically, together with the
// [AuditRecord] and, if the call has an idempotency key, the response. An [api.Error] from the handler is
// returned to the caller unchanged. Other errors are logged and reported as INTERNAL.
//
// Events are written to the outbox (mesh.outbox) in the transaction that causes them. [ReadOutbox] returns
// them in transaction order and stops before the oldest running transaction, so that readers never miss a
// committed event or see a rolled-back one.
//
// An extension uses the rest of the system through its [Context], which holds the host's services and those
// provided by other extensions ([Ports]). It can also register a [Part], such as a driver or a sink, for
// others to use. See docs/development/plugins.md for a plugin tutorial.
package extension
