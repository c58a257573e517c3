package schema

import "slices"

// The module that serves routes, its provision, and its service's ID in a declaration.
const (
	IngressModule    = "ingress"
	IngressProvision = "mesh-ingress"
	IngressService   = IngressModule + "/server"
)

// InventoryIngress is the key in [Report.Inventory] for an [IngressStatus]. It is absent on a node without the ingress.
const InventoryIngress = "ingress"

// IngressStatus describes a node's ingress.
type IngressStatus struct {
	Port  int   `json:"port"`  // for HTTPS
	Table int64 `json:"table"` // version of the routing table in use; 0 asks the controller for one
}

// HasRoutes reports whether any of the resources has a route.
func HasRoutes(resources []Resource) bool {
	return slices.ContainsFunc(resources, func(r Resource) bool { return len(r.Routes) > 0 })
}

// Requirements returns a module's declared requirements, plus [IngressProvision] if it has a route.
func Requirements(declared []Requirement, resources []Resource) []Requirement {
	if !HasRoutes(resources) {
		return declared
	}
	others := slices.DeleteFunc(slices.Clone(declared), func(r Requirement) bool { return r.Name == IngressProvision })
	return append(others, Requirement{Name: IngressProvision})
}
