package delivery

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/internal/protocol/datageneration"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/moduledata"
	"github.com/mesh-control/mesh/schema"
)

// declareGenerations adds to a composed declaration the records of the data that its modules own or share. A module that is
// held back gets none, because it may still use the previous copy.
func declareGenerations(out *compose.Output, mesh compose.Mesh, records map[string]datageneration.Record) (err error) {
	if len(records) == 0 {
		return nil
	}
	d, added := &out.Declaration, false
	for module := range d.Modules {
		var used []datageneration.Record
		for _, owner := range append([]string{module}, slices.Sorted(maps.Values(mesh.Shares[module]))...) {
			if record, moved := records[owner]; moved {
				used = append(used, record)
			}
		}
		if len(used) == 0 || slices.ContainsFunc(out.Blocked, func(b api.Blocked) bool { return b.Module == module }) {
			continue
		}
		if d.Host.Config[datageneration.ConfigKey(module)], err = json.Marshal(used); err != nil {
			return err
		}
		added = true
	}
	if added {
		d.Hash, err = schema.HashDeclaration(*d)
	}
	return err
}

// describeConflicts returns the reasons why a node is not pushed until an operator has chosen a copy of some data. The whole
// node waits, because the controller does not have the declaration that it runs.
func describeConflicts(conflicts moduledata.Conflicts) (blocked []api.Blocked) {
	for _, c := range conflicts {
		blocked = append(blocked, api.Blocked{Module: c.Running.Module, Reason: dataAhead, Message: c.String(), Remedy: c.Remedy()})
	}
	return blocked
}
