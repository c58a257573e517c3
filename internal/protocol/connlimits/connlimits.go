// Package connlimits carries the databases that are short of connections from PostgreSQL's provisioner, through its host, to
// the controller.
package connlimits

import "time"

const (
	// File is a JSON list of [Database] in the provider's receipts directory. It is absent while that list is empty.
	File = "connections"
	// MaxAge is how long a host trusts the file. The provisioner rewrites it every few seconds.
	MaxAge = time.Minute
	// InventoryKey holds those lists in a host's report, by provider.
	InventoryKey = "databaseConnections"
)

// Database is a module's database with its open connections.
type Database struct {
	Name    string `json:"name"`
	Module  string `json:"module"`
	Used    int    `json:"used"`
	Limit   int    `json:"limit"`
	Lowered bool   `json:"lowered,omitempty"` // Limit is below the provider's setting, because the server is nearly full
}

// NearLimit reports whether the database uses at least four fifths of its limit.
func (d Database) NearLimit() bool { return d.Limit > 0 && 5*d.Used >= 4*d.Limit }
