package schema

import "encoding/json"

// MeshOverride replaces a placement's settings, bindings and pin for the replica on one node.
type MeshOverride struct {
	Settings map[string]string `json:"settings,omitempty"`
	Bindings map[string]string `json:"bindings,omitempty"`
	At       string            `json:"at,omitempty"`
}

// MeshEnvironment is an environment of a watched repository, or its rule for previews.
type MeshEnvironment struct {
	URL   string   `json:"url"`
	Name  string   `json:"name"`
	Ref   string   `json:"ref,omitempty"`
	Auto  string   `json:"auto,omitempty"`
	Allow []string `json:"allow,omitempty"`
	Limit *int     `json:"limit,omitzero"`
	Grace *int     `json:"grace,omitzero"` // seconds
}

// MeshPool is a pool of nodes.
type MeshPool struct {
	Name    string                     `json:"name"`
	Tenant  string                     `json:"tenant,omitempty"`
	Where   map[string]string          `json:"where,omitempty"`
	Class   string                     `json:"class,omitempty"`
	Sharing string                     `json:"sharing,omitempty"`
	Policy  map[string]json.RawMessage `json:"policy,omitempty"`
}

// MeshQuota limits a tenant's reservations.
type MeshQuota struct {
	Tenant string           `json:"tenant,omitempty"` // empty for reservations without a tenant
	Limits map[string]int64 `json:"limits"`
}

// MeshCount is the number of copies of a container on each of its module's nodes.
type MeshCount struct {
	Module       string `json:"module"`
	Container    string `json:"container"`
	Count        int    `json:"count"`
	ShareVolumes bool   `json:"share-volumes,omitzero"`
}

// MeshShare makes Module use Owner's database.
type MeshShare struct {
	Module    string `json:"module"`
	Provision string `json:"provision"`
	Owner     string `json:"owner"`
}

// MeshDomain gives a module an additional host name.
type MeshDomain struct {
	Host      string `json:"host"`
	Module    string `json:"module"`
	Container string `json:"container,omitempty"`
	Redirect  string `json:"redirect,omitempty"`
}

// MeshSharedHost lets several modules route different paths of a host name.
type MeshSharedHost struct {
	Host    string   `json:"host"`
	Modules []string `json:"modules"`
}

// MeshACME configures the CA that certificates are ordered from. The zero value turns ordering off.
type MeshACME struct {
	Directory string   `json:"directory,omitempty"`
	Email     string   `json:"email,omitempty"`
	CA        string   `json:"ca,omitempty"`
	Except    []string `json:"except,omitempty"`
}
