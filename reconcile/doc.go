// Package reconcile assembles the controller, which tracks the desired, pushed and reported
// state of every node.
//
// [New] registers the built-in extensions on one extension host. They are in the groups of internal, which the repository's doc.go lists.
// [Controller.Serve] migrates the database, starts the extensions and serves HTTPS.
//
// The installer calls [Adopt] to record a new mesh and get its first declaration, or
// [LoadBackup] and [Resume] to restore one. installer.go has its other entry points.
//
// PostgreSQL is the source of truth. The controller starts and serves requests while the broker
// is unreachable; work that needs the broker waits in the work queue.
package reconcile
