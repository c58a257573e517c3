// Package mysql is the program mesh-mysql. It runs the module mesh-mysql, which provides mysql with one MariaDB server. Package internal/programs/provider applies
// its grants.
//
// It uses MariaDB's own client programs, through the Unix socket. The administrator has no password, and is accepted only there.
//
// # Logins
//
// A login has all privileges on one database and its extra ones. A revoked login is locked and not dropped, because views, triggers and routines run
// as the login that defined them. A dump names no definer: it is loaded by the database's loader, an account with the same
// privileges, which thereby becomes the definer. The application's code thus never runs as the administrator.
//
// # Restores
//
// MariaDB cannot rename a database. A restore therefore stages the dump as a file, and loads it during the swap. Before that, it
// saves the definitions of the views, triggers, routines and events, and moves the tables to another database, from which a
// revert takes them back.
package mysql

import "github.com/mesh-control/mesh/internal/programs/provider"

// Main runs the program, and exits if it fails.
func Main() {
	provider.Program{
		Provision: "mysql", ServerProgram: "mariadbd", OwnVersionFile: "server/mysql_upgrade_info",
		NewServer: newServer, NewTool: func(data string) provider.Tool { return tool{client{data}} },
	}.Main()
}
