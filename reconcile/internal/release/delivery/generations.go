package delivery

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/datageneration"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/schema"
)

// declareGenerations adds to a composed declaration the records of the data that its modules own or share, and of the
// databases on its node. A module that is held back keeps its previous records, because it may still use that copy.
func declareGenerations(ctx context.Context, q inventory.Queryer, out *compose.Output, mesh compose.Mesh, records map[string]datageneration.Record) error {
	d := &out.Declaration
	used := recordsOn(*d, mesh, records)
	if len(used) == 0 {
		return nil
	}
	for module, list := range used {
		key := datageneration.ConfigKey(module)
		text, err := json.Marshal(list)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(out.Blocked, func(b api.Blocked) bool { return b.Module == module }) {
			last, err := ReadPushed(ctx, q, d.Node)
			if err != nil {
				return err
			}
			text = last.Host.Config[key]
		}
		if text != nil {
			d.Host.Config[key] = text
		}
	}
	var err error
	d.Hash, err = schema.HashDeclaration(*d)
	return err
}

// recordsOn returns, by module, the records that belong in a declaration.
func recordsOn(d schema.Declaration, mesh compose.Mesh, records map[string]datageneration.Record) map[string][]datageneration.Record {
	used := map[string][]datageneration.Record{}
	for module, record := range records {
		isHere := func(database datageneration.Database) bool {
			return strings.HasSuffix(database.Provider, "@"+d.Node) || (database.Provider == dbcluster.Location && dbcluster.IsMember(d))
		}
		if d.Modules[module] != "" || slices.ContainsFunc(record.Databases, isHere) {
			used[module] = []datageneration.Record{record}
		}
	}
	for module, owners := range mesh.Shares {
		for _, owner := range slices.Sorted(maps.Values(owners)) {
			if record, moved := records[owner]; moved && d.Modules[module] != "" {
				used[module] = append(used[module], record)
			}
		}
	}
	return used
}

// describeConflicts returns the reasons why a node is not pushed until an operator has chosen a copy of some data. The whole
// node waits, because the controller does not have the declaration that it runs.
func describeConflicts(conflicts moduledata.Conflicts) (blocked []api.Blocked) {
	for _, c := range conflicts {
		blocked = append(blocked, api.Blocked{Module: c.Running.Module, Reason: dataAhead, Message: c.String(), Remedy: c.Remedy()})
	}
	return blocked
}
