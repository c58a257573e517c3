// Package appdata runs the commands that back up and restore modules' volumes, paths and databases on a node.
//
// A restore has three steps, each of which can be repeated. Staging downloads a part next to the present data. The swap
// renames both. The commit deletes the replaced data; until then, a revert returns to it. If the module has been started
// on the new data, the revert renames that data, and only an operator deletes it.
//
// The host keeps no record: the names of the directories and databases show how far a swap has come. A new command
// interrupts the module's previous one on that host, which is how a cancellation reaches restic.
//
// # Files
//
// A command saves all its volumes and paths from one instant. Idle files are uploaded in place, and then checked for changes.
// Busy ones are copied on the node first, with a last pass while the module is paused; see package mirror. If that fails, they
// are uploaded in place and marked, because a doubtful backup is better than none.
//
// A restore point may have only the databases of a large volume. Its restore puts them into a copy of the present files.
//
// # Databases
//
// A provider can bring its own tool for these steps; see package internal/protocol/databasetool. For PostgreSQL:
//
//   - The programs run in the server's container, so they have its version and need no password.
//   - A dump is loaded into a new database, by a temporary login with the owner's permissions. It contains the
//     application's functions, which a superuser's session would run with its own. One transaction then renames both
//     databases, so grants and logins are unaffected.
//   - A backup names the extensions that a superuser installed. If there are any, the host creates all schemas and
//     extensions before the load, each as its former owner. Their order and schemas come from the dump.
//   - ALTER DATABASE … SET is restored with the owner's permissions too. Other settings could make the server load a library.
//   - A working database can have a dump that does not load. The point of a restore, import or deletion therefore also keeps the
//     database itself on the server. An undo copies that if the dump fails.
//
// # Reading the past
//
// A stream can read a backup from scratch space (past.go). Each copy is recorded before it exists, so a restarted host deletes it.
//
// # Imports
//
// A dump arrives on a stream before its restore starts, and is stored as package internal/data/dbdump has converted it. A slow or broken
// upload therefore holds no module, and staging can be repeated without the client.
package appdata
