// Package databasetool defines how a host backs up and restores the databases of a provider other than PostgreSQL. The host runs
// the provider's tool in its container "server".
//
// The host may repeat any step. ID identifies the restore. The tool must accept these arguments:
//
//   - dump DATABASE: Write a consistent copy to standard output.
//   - stage DATABASE ID: Store such a copy from standard input, and leave the database unchanged.
//   - swap DATABASE ID: Replace the content with the copy, and retain the old content.
//   - commit DATABASE ID: Delete the old content.
//   - revert DATABASE ID [KEEP]: Return to the old content, and delete the copy. With KEEP, retain swapped-in content
//     under that name and print its place.
//   - size DATABASE: Print the number of bytes that it uses. This command is optional.
//   - tables DATABASE: Print the number of its tables. This command is optional.
//
// A tool whose container sets [TryVariable] also accepts:
//
//   - try DATABASE ID: Check that a copy from standard input can be loaded, and leave the database unchanged. A revert follows.
//
// A tool whose container sets [OpenVariable] also accepts:
//
//   - open DATABASE ID: Load a copy into a temporary server that shares nothing with the real one, and print a [Scratch] as JSON.
//     The copy starts standard input, in the chunked encoding of HTTP/1.1. At the end of that input, stop the server and delete its
//     files. A revert follows.
//
// The tool of a provider that accepts the wish "databases" gets these commands for each extra database too, and also accepts:
//
//   - extras DATABASE: Print the full name of each of its extra databases on a line.
//   - create-extra DATABASE NAME: Create an empty extra database with that full name, which the logins of DATABASE can use.
//   - drop-extra DATABASE NAME: Undo that, unless the extra database has data.
package databasetool

// The commands for extra databases.
const (
	Extras      = "extras"
	CreateExtra = "create-extra"
	DropExtra   = "drop-extra"
)

// TryVariable is set to 1 in the container if the tool supports [Try].
const TryVariable = "MESH_DATABASE_TRY"

// OpenVariable is set to 1 in the container if the tool supports [Open].
const OpenVariable = "MESH_DATABASE_OPEN"

// Scratch is a read-only login for the temporary server of [Open].
type Scratch struct {
	Port     uint16 `json:"port"` // on the container's loopback address
	User     string `json:"user"`
	Password string `json:"password"`
}

// Variable is the environment variable of the container that names the tool.
const Variable = "MESH_DATABASE_TOOL"

// The tool's first argument. The second is a database. Except for Dump, Size and Tables, the third identifies the restore. Each can be repeated.
const (
	Dump   = "dump"   // write a consistent copy to standard output
	Size   = "size"   // print the number of bytes that the database uses
	Tables = "tables" // print the number of its tables
	Stage  = "stage"  // store such a copy from standard input, and leave the database unchanged
	Swap   = "swap"   // replace the database's content with the copy, and retain the old content
	Commit = "commit" // delete the old content
	Try    = "try"    // check that a copy from standard input can be loaded
	Open   = "open"   // serve such a copy from a temporary server
	// Revert returns to the old content, and deletes the copy. With a fourth argument, it retains the swapped-in content under
	// that name, and prints where that is.
	Revert = "revert"
)
