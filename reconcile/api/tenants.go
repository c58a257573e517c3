package api

import "time"

// Tenant describes a suspended or deleted tenant. Tenants are active by default, and active tenants are not
// listed.
type Tenant struct {
	Name   string    `json:"name"` // name of the tenant
	State  string    `json:"state"`
	Reason string    `json:"reason,omitempty"` // as given by the operator
	By     string    `json:"by"`
	Since  time.Time `json:"since"` // when the tenant entered this state
	// TornDown is when a deleted tenant's resources were fully released.
	TornDown time.Time `json:"tornDown,omitzero"`
	// WaitingFor is why a deleted tenant's modules are not stopped or deleted yet.
	WaitingFor string `json:"waitingFor,omitempty"`
	// Left lists the replicas and data that a finished deletion has left on nodes.
	Left string `json:"left,omitempty"`
}

// The states of a [Tenant].
const (
	TenantActive    = "active"
	TenantSuspended = "suspended"
	TenantDeleted   = "deleted"
)

// TenantSuspendIn suspends or resumes a tenant. Grants scoped to a suspended tenant have no effect.
type TenantSuspendIn struct {
	Name      string `json:"name"`             // name of the tenant
	Suspended bool   `json:"suspended"`        // true suspends, false resumes
	Reason    string `json:"reason,omitempty"` // shown with the suspended tenant
}

// TenantListOut lists tenants by name.
type TenantListOut struct {
	Tenants []Tenant `json:"tenants"`
}

// TenantRemove describes or starts the deletion of a tenant and its modules. [TenantList] shows the progress. Call it again to
// delete the data that an earlier deletion has left.
var TenantRemove = Call[TenantRemoveIn, TenantRemoval]{"tenants", "remove", "mesh:tenants:write", Mutation}

// TenantRemoveIn is a request to delete a tenant.
type TenantRemoveIn struct {
	Name string `json:"name"` // name of the tenant
	// DeleteData also deletes its volumes, databases and restore points. It requires mesh:modules:remove on each module.
	DeleteData bool `json:"deleteData,omitempty"`
	DryRun     bool `json:"dryRun,omitempty"` // only describe the deletion
	// Confirmed, if set, is the list of removals that the operator saw. The request fails if it would remove more.
	Confirmed []string `json:"confirmed,omitzero"`
}

// TenantRemoval describes what the deletion of a tenant does to modules, for display.
type TenantRemoval struct {
	Removed []string `json:"removed"` // what goes
	Kept    []string `json:"kept"`    // what stays
}
