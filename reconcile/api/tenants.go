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
}

// The states of a [Tenant].
const (
	TenantActive    = "active"
	TenantSuspended = "suspended"
	TenantDeleted   = "deleted"
)

// TenantRef names a tenant.
type TenantRef struct {
	Name string `json:"name"` // name of the tenant
}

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
