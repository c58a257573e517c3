package api

import (
	"cmp"
	"strings"
	"time"
)

// Methods for the databases that providers store for modules.
var (
	// DatabaseList lists the databases that providers hold for modules.
	DatabaseList = Call[None, DatabaseListOut]{"databases", "list", "mesh:databases:read", Query}
	// DatabaseUse selects the database that a module uses.
	DatabaseUse = Call[DatabaseUseIn, DatabaseUseOut]{"databases", "use", "mesh:databases:use", Mutation}
	// DatabaseDrop returns when the providers have deleted the data permanently. It is safe to repeat. See also [DatabaseDropWithBackup].
	DatabaseDrop = Call[DatabaseDropIn, DatabaseDropOut]{"databases", "drop", "mesh:databases:drop", Mutation}
)

// Database is the data that a provider stores for a module.
type Database struct {
	Module    string   `json:"module"`          // the owner
	Provision string   `json:"provision"`       // the service, such as postgresql
	Provider  string   `json:"provider"`        // module@node
	Name      string   `json:"name"`            // the database's name on its provider
	Users     []string `json:"users,omitempty"` // replicas that have a login for it, as module@node; set only by [DatabaseList]
	// Extras has the short names of the extra databases that those replicas declare.
	Extras []string `json:"extras,omitempty"`
	// Superseded is when the module left this database, in a restore, a move or [DatabaseUse]. It is zero for one in use.
	Superseded time.Time `json:"superseded,omitzero"`
	// LaterUse tells whether a superseded database has been in use since: "none", "before-restore", "possible" or "unknown".
	LaterUse LaterUse `json:"laterUse,omitempty"`
}

// LaterUse tells whether a copy of a module's data has been in use since the module left it.
type LaterUse string

// The values of [LaterUse].
const (
	LaterUseUnknown LaterUse = "unknown" // its node has not learned of the change
	LaterUseNone    LaterUse = "none"    // its node learned of the change at once, or did not serve meanwhile
	// LaterUseBeforeRestore is like [LaterUseNone], but the module was restored from a backup, which may be older than the copy.
	LaterUseBeforeRestore LaterUse = "before-restore"
	LaterUsePossible      LaterUse = "possible" // it may have writes that the module lacks
)

// Describe returns a clause to append to a description of the copy.
func (u LaterUse) Describe() string {
	return map[LaterUse]string{
		LaterUseUnknown:       ", but its node does not know that yet",
		LaterUseBeforeRestore: ", not used since, but may be newer than the backup that was restored",
		LaterUseNone:          ", not used since",
		LaterUsePossible:      ", and may have writes that the module lacks",
	}[u]
}

// DatabaseListOut lists databases by module.
type DatabaseListOut struct {
	Databases []Database `json:"databases"`
	// Superseded lists the databases that modules have left, and that have not been deleted.
	Superseded []Database `json:"superseded,omitempty"`
	// Cluster lists the members of the module postgres-cluster, which is the provider postgres-cluster@*.
	Cluster []ClusterMember `json:"cluster,omitempty"`
}

// ClusterMember is the state of one node of the module postgres-cluster.
type ClusterMember struct {
	Node      string `json:"node"`
	Reachable bool   `json:"reachable"`      // by the controller
	Role      string `json:"role,omitempty"` // leader, standby or copying; empty if it has no current copy of the data
	// Synchronous is set for the standby that each commit waits for. Only that one can become the leader.
	Synchronous bool   `json:"synchronous,omitempty"`
	Lag         int64  `json:"lag,omitempty"`     // of a standby, in bytes of the write-ahead log
	Problem     string `json:"problem,omitempty"` // why it is unhealthy
}

// Describe returns the member's role and problem for display.
func (m ClusterMember) Describe() string {
	if m.Synchronous {
		m.Role = "synchronous " + m.Role
	}
	return cmp.Or(strings.Trim(m.Role+"; "+m.Problem, "; "), "does not stream from the leader")
}

// DatabaseUseIn chooses the database for all replicas of a module. No data is copied or deleted.
type DatabaseUseIn struct {
	Module    string `json:"module"`
	Provision string `json:"provision,omitempty"` // required if the module has logins for several provisions
	Provider  string `json:"provider,omitempty"`  // module@node; the default is the database's present provider
	Name      string `json:"name,omitempty"`      // required if the module has several databases
	Empty     bool   `json:"empty,omitempty"`     // allow the provider to create the database if it does not exist
	// Alongside retains the module's databases on other providers. Each replica then needs a binding.
	Alongside bool `json:"alongside,omitempty"`
}

// DatabaseUseOut describes the result of [DatabaseUse].
type DatabaseUseOut struct {
	Database Database   `json:"database"`
	Unused   []Database `json:"unused,omitempty"` // superseded, but still on their providers
}

// DatabaseDropIn names a module whose own databases are to be deleted.
type DatabaseDropIn struct {
	Module string `json:"module"` // a module whose databases no assigned module uses
	// Superseded selects the databases that the module has left instead. The module may then be assigned.
	Superseded bool `json:"superseded,omitempty"`
	// DryRun only checks the request.
	DryRun bool `json:"dryRun,omitzero"`
}

// DatabaseDropOut describes the result of [DatabaseDrop].
type DatabaseDropOut struct {
	Dropped []Database `json:"dropped,omitempty"` // the databases that were deleted
	Skipped []Database `json:"skipped,omitempty"` // their provider cannot delete databases, or its node has left the mesh
}
