package status

import (
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/network/lostaddress"
)

// repairAdvice names a fault that mesh-genesis repair removes, or returns "".
func repairAdvice(l layout.Layout, address string) string {
	remedy := "; run mesh-genesis repair --dir " + l.Dir
	switch {
	case !l.HandedOver():
	case files.Exists(l.AddressChangeFile()):
		return "a change of address is unfinished" + remedy
	case lostaddress.IsLost(address):
		return "this machine has lost the mesh's address " + address + remedy
	case !files.Exists(l.OperatorFile()):
		return l.OperatorFile() + " is missing" + remedy
	}
	return ""
}
