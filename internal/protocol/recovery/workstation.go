package recovery

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/backupstore"
)

// Stage is a part of a recovery that mesh setup has the installer run. The user confirms after the first, and the workstation
// rejoins the surviving nodes after the second.
type Stage string

// The stages, in order. Each can be repeated.
const (
	StagePlan   Stage = "plan"   // changes nothing, and responds with a [Plan]
	StageStart  Stage = "start"  // starts the control plane, which begins to recover the modules
	StageFinish Stage = "finish" // follows that recovery to its end
)

// Request is the standard input of mesh-genesis restore --from-workstation, which keeps its secrets off the server's disk and
// out of its process list.
type Request struct {
	Stage  Stage              `json:"stage"`
	Key    string             `json:"key"` // the content of a recovery key's file
	Target backupstore.Target `json:"target"`
	// DefaultAddress becomes the mesh's address, unless a flag names one or the machine has the old one.
	DefaultAddress string   `json:"defaultAddress,omitempty"`
	Backup         string   `json:"backup,omitempty"`   // the ID that the user has confirmed
	Rejoined       []string `json:"rejoined,omitempty"` // the nodes that the workstation has rejoined
}

// Plan describes what a recovery brings back.
type Plan struct {
	Mesh        string    `json:"mesh"`
	Fingerprint string    `json:"fingerprint"` // of the mesh's CA
	Backup      string    `json:"backup"`      // the ID of the mesh's backup at the target
	Time        time.Time `json:"time"`
	// Modules is empty once the recovery has begun.
	Modules []PlannedModule `json:"modules,omitempty"`
	// MeshOnly marks a backup of an earlier release, from which the modules cannot be recovered.
	MeshOnly bool `json:"meshOnly,omitzero"`
	Begun    bool `json:"begun,omitzero"` // an earlier run has changed the machine
	// Rejoin lists the surviving nodes that cannot find the mesh by themselves. It is empty until the control plane runs.
	Rejoin []string `json:"rejoin,omitempty"`
}

// PlannedModule is a module with its newest backup, if it has one.
type PlannedModule struct {
	Name      string    `json:"name"`
	Backup    string    `json:"backup,omitempty"`
	Time      time.Time `json:"time,omitzero"`
	Lost      []string  `json:"lost,omitempty"`      // the lost nodes whose data is in the backup
	Surviving []string  `json:"surviving,omitempty"` // the other nodes whose data is in it
	Clustered bool      `json:"clustered,omitzero"`  // it has a database in postgres-cluster
}

// Print writes a table with the backup of the mesh and of each module.
func (p Plan) Print(out io.Writer) {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "MODULE\tBACKUP\tWRITTEN\tDATA")
	fmt.Fprintf(table, "_mesh\t%s\t%s\tnodes, operators, config and builds\n", p.Backup, p.Time.UTC().Format(time.RFC3339))
	for _, m := range p.Modules {
		if m.Backup == "" {
			fmt.Fprintf(table, "%s\t-\t-\tnone at the target\n", m.Name)
			continue
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", m.Name, m.Backup, m.Time.UTC().Format(time.RFC3339), m.describeData())
	}
	table.Flush()
}

func (m PlannedModule) describeData() string {
	var fates []string
	if len(m.Lost) > 0 {
		fates = append(fates, "restored on "+strings.Join(m.Lost, ", "))
	}
	if len(m.Surviving) > 0 {
		fates = append(fates, "stays on "+strings.Join(m.Surviving, ", "))
	}
	if m.Clustered {
		fates = append(fates, "restored in postgres-cluster only if every member is lost")
	}
	return strings.Join(fates, "; ")
}
