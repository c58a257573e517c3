// Package redis is the program mesh-redis. It runs the module mesh-redis, which provides redis. Package internal/programs/provider applies its grants.
//
// Redis cannot confine a user to a numbered database, and key prefixes would need every client's cooperation. Each database
// therefore has its own redis-server, which runs as its own user and listens only on a Unix socket. This program listens on
// the module's port, reads a connection's AUTH or HELLO command, and then only copies bytes to that server. The server checks the
// password again, and denies the commands that reach files or the network.
//
// # Files
//
//	databases/NAME/identity.json   the server's user ID and the administrator's password
//	databases/NAME/live            its data; every write is synced to the append-only file before the reply
//	databases/NAME/staged-ID       a restore's download
//	databases/NAME/replaced-ID     the data that a restore has replaced
//	kept/NAME                      the new data of a restore that was reverted
//	sockets/UID                    the server's socket
package redis

import "github.com/mesh-control/mesh/internal/programs/provider"

// Main runs the program, and exits if it fails.
func Main() {
	provider.Program{
		Provision: "redis", ServerProgram: "redis-server",
		NewServer: newServer, NewTool: func(data string) provider.Tool { return tool{data} },
	}.Main()
}
