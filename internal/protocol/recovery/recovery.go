// Package recovery defines what the installer, the controller and the hosts share to recover a mesh from its backup target.
// Package reconcile/internal/data/appbackup has the sequence.
package recovery

import (
	"encoding/json"

	"github.com/mesh-control/mesh/schema"
)

// Run is the ID and the kind under which the backup API shows a recovery.
const Run = "recovery"

// The names of the parts of the mesh's own backup. Earlier releases wrote only PartState.
const (
	PartState        = "state"        // the content of mesh backup -o; archive.Join turns it into that file
	PartImages       = "images"       // an archive of registry content, which restic can deduplicate
	PartRepositories = "repositories" // the directory [Repositories]
	PartCredentials  = "credentials"  // the file [CatalogueKey], in an archive that is encrypted to the recovery key
)

// Paths on a node with the catalogue.
const (
	Repositories = "/var/lib/mesh/repositories"
	CatalogueKey = "/var/lib/mesh/catalogue/key" // git credentials and incoming webhook secrets are sealed to it
)

// InventoryKey is the key, in a report's inventory, of the generation that a host still runs after it has rejoined a restored mesh.
// Joining starts the new epoch, in which the host has seen none.
const InventoryKey = "earlierGeneration"

// RunningGeneration returns the generation of a host's last declaration, in any epoch. It is 0 if the host has none, or has rejoined
// and is too old to report it.
func RunningGeneration(report schema.Report) int64 {
	generation := report.Seen
	_ = json.Unmarshal(report.Inventory[InventoryKey], &generation) // absent from most reports
	return generation
}
