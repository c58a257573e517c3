package api

// The methods for host names that are not in a module.json. A change is pending until the module is deployed or pushed.
var (
	// DomainDefault sets the domain of default host names. Modules that have been deployed keep theirs.
	DomainDefault = Call[DomainDefaultIn, Domains]{"domains", "default", "mesh:domains:write", Mutation}
	// DomainAdd gives a module an additional host name.
	DomainAdd = Call[Domain, Domains]{"domains", "add", "mesh:domains:write", Mutation}
	// DomainRemove removes an added host name, or lets a module choose its default name again.
	DomainRemove = Call[Domain, Domains]{"domains", "remove", "mesh:domains:write", Mutation}
	// DomainList lists the added and default host names.
	DomainList = Call[None, Domains]{"domains", "list", "mesh:domains:read", Query}
)

// DomainDefaultIn names the mesh's domain.
type DomainDefaultIn struct {
	Domain string `json:"domain"` // such as apps.example.org
}

// Domain is a host name that belongs to a module.
type Domain struct {
	Host      string `json:"host"` // such as www.example.org
	Module    string `json:"module"`
	Container string `json:"container,omitempty"` // whose routes it gets; empty for that of the module's first route
	Default   bool   `json:"default,omitempty"`   // in responses: Mesh chose it for a route without a host
	Redirect  string `json:"redirect,omitempty"`  // the URL to which it redirects, instead of serving the module
}

// Domains lists host names by module.
type Domains struct {
	Default   string   `json:"default"`   // the domain of new default names
	Domains   []Domain `json:"domains"`   // the added and the stored default names
	Ingresses []string `json:"ingresses"` // the addresses of the nodes that are assigned an ingress
}
