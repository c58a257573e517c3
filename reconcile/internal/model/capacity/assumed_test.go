package capacity_test

import (
	"fmt"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/placement"
	"github.com/mesh-control/mesh/schema"
)

func TestAssumedAmountsRankNodesButExcludeNone(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	addNode := func(name string) {
		m.addNode(name, 0, func(*schema.Report) {
			m.setInventory(name, schema.InventoryCapacity, schema.Capacity{CPU: 2000, Memory: 2 * gib})
		})
	}
	// place returns the nodes of a new module, each of whose containers is assumed to use 0.05 cores and 64 MiB.
	place := func(module string, containers int, wanted api.Wanted) string {
		m.recordBuild(module, func(d *schema.Manifest) {
			for i := 1; i < containers; i++ {
				d.Resources = append(d.Resources, d.Resources[0])
				d.Resources[i].ID = fmt.Sprint("run-", i)
			}
		})
		mustCall(m, api.PlacementPut, api.PlaceIn{Module: module, Wanted: &wanted})
		return fmt.Sprint(m.assignedNodes(module))
	}
	addNode("n1")
	expectEqual(t, "nodes of a module that exceeds the node", place("large", 50, api.Wanted{}), "[n1]")
	expectEqual(t, "nodes of the next module", place("next", 11, api.Wanted{}), "[n1]")
	allCores := api.Wanted{Resources: placement.Amounts{CPU: 2000}}
	expectEqual(t, "nodes of a module that asks for all cores", place("sized", 1, allCores), "[n1]")
	oneMore := api.Wanted{Resources: placement.Amounts{CPU: 1}}
	expectEqual(t, "nodes of a module that asks for more", place("refused", 1, oneMore), "[]")

	addNode("n2")
	expectEqual(t, "nodes while one has room", place("fits", 30, api.Wanted{}), "[n2]")
	expectEqual(t, "nodes once none has room", place("lighter", 30, api.Wanted{}), "[n2]")
}
