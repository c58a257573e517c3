package desired

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/datageneration"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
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
			last, err := delivery.LastPushed(ctx, q, d.Node)
			if err != nil {
				return err
			}
			text = cmp.Or(last, &schema.Declaration{}).Host.Config[key]
		}
		if text != nil {
			d.Host.Config[key] = text
		}
	}
	return nil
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
