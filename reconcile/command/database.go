package command

import "time"

// DropDatabase has a provider delete a module's database. The provider refuses while it has a grant for it.
var DropDatabase = Kind{
	Name: "database.drop", Lane: LaneProvision, Attested: true, Destructive: true, Timeout: 2 * time.Minute, Payload: DropDatabaseIn{},
}

// DropDatabaseIn identifies the database to delete.
type DropDatabaseIn struct {
	Grants   string `json:"grants"` // the provider's grants directory
	Owner    string `json:"owner"`  // the module that owns the database
	Database string `json:"database"`
}
