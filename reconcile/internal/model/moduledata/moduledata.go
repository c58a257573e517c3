// Package moduledata stores the facts that keep a module's data safe while it changes place. It depends on no other
// extension, so that all of them can consult it.
//
// # Holds
//
// A restore or move holds its modules from its first step to its last. Releases that were requested earlier run first,
// and later ones wait. A push leaves a held module as it is. Every request that takes effect at once, such as a start, a
// job or a change of assignment, calls [CheckNotHeld] and is refused. Anything else that changes where data lives must
// take a hold too.
//
// A removal holds its module as well, but releases fail instead of waiting for it. If it ends while the data may be partly
// deleted, its hold stays as an [UnfinishedRemoval].
//
// # Generations
//
// Each change of place raises the module's generation, which nodes report back; see package datageneration. After the mesh
// has been restored from an older backup, a node may report a higher one for another place. That is a [Conflict]: no node
// that it involves is pushed until an operator has chosen a copy, which raises the generation again.
//
// From the change of place until the data has arrived, the module is [Incomplete], and cannot be started, run a job or be backed up.
//
// The copy that a change leaves behind is recorded as [Superseded] until an operator deletes it. Its node has a [Vacancy], and
// must not serve that copy if it boots before it has learned of the change; see package datagate.
package moduledata

import (
	"embed"

	"github.com/mesh-control/mesh/internal/store"
)

//go:embed migrations/*.sql
var migrationFiles embed.FS

// Migrations creates the package's tables. They belong to the inventory extension, which all their readers require.
func Migrations() []store.Migration { return store.Embedded(migrationFiles, "inventory") }
