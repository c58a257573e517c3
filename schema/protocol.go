package schema

import (
	"encoding/json"
	"maps"
	"strconv"
)

// Protocol is the version of what the controller exchanges with hosts and builders. Raise it when a declaration, command, job or
// report changes so that the previous release could not handle it. Programs of release 0.6 and earlier have none.
// MESH_PROTOCOL repeats it in the module.json of the controller and the catalogue.
//
// Unlike [Version], it is stored in no document.
const Protocol = 1

// UpgradeModules are the modules that an outdated builder still builds, and an outdated host still gets. The previous release must be
// able to parse them.
var UpgradeModules = []string{"catalogue", "controller", "builder", "host", "ingress"}

// InventoryProtocol is the key in [Report.Inventory] for the host's [Protocol]. It is no field of the report, because the previous
// controller would refuse that.
const InventoryProtocol = "protocol"

// Protocol returns the [Protocol] of the host that sent the report, or 0 if it has none.
func (r Report) Protocol() int {
	var protocol int16
	_ = json.Unmarshal(r.Inventory[InventoryProtocol], &protocol) // anything but a number counts as none
	return int(protocol)
}

// WithProtocol returns a copy of the report that has the given protocol.
func (r Report) WithProtocol(protocol int) Report {
	inventory := map[string]json.RawMessage{}
	maps.Copy(inventory, r.Inventory)
	inventory[InventoryProtocol] = json.RawMessage(strconv.Itoa(protocol))
	r.Inventory = inventory
	return r
}
