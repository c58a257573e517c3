// Package dbdump checks database dumps that were written elsewhere, and converts them to scripts that a module's own login can
// load into an empty database. It uses constant memory, and a script has the line numbers of its dump.
//
// # Client commands
//
// The clients run in the server's container, where a command such as psql's \! would reach every database. The converters refuse
// such commands, but safety does not depend on their splitting SQL as the client does:
//
//   - psql receives each statement in base64, and sends it to the server with \gexec, which interprets nothing. Only the rows of a
//     COPY are verbatim. They follow a statement that either starts a copy or fails, which stops psql.
//   - mesh-mysql runs its client with --binary-mode, which disables the commands.
//
// Statements are skipped only to make a dump load. The server enforces the permissions.
package dbdump
