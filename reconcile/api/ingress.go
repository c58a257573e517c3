package api

import "time"

// API methods for routes and their certificates.
var (
	// RouteList lists the ingress's routes.
	RouteList = Call[None, RouteListOut]{"routes", "list", "mesh:routes:read", Query}
	// RouteShare sets which modules may share a host name.
	RouteShare = Call[SharedHost, None]{"routes", "share", "mesh:routes:share", Mutation}
	// RouteProtect sets or changes the password or conditions that routes require. Forward authentication needs the permission for both modules.
	RouteProtect = Call[RouteProtectIn, RoutePasswordOut]{"routes", "protect", "mesh:routes:protect", Mutation}
	// RouteUnprotect removes a password, or else stops an environment from inheriting production's. Routes require it until their next deploy.
	RouteUnprotect = Call[RouteSelector, RoutePasswordOut]{"routes", "unprotect", "mesh:routes:protect", Mutation}
	// RouteRemoveConditions removes an address list or a forward authentication, or else stops an environment from inheriting
	// production's. Routes require it until their next deploy.
	RouteRemoveConditions = Call[RouteConditionsRef, RoutePasswordOut]{"routes", "remove-conditions", "mesh:routes:protect", Mutation}
	// RouteExpose serves a service of the control plane through the ingress. It requires an administrator.
	RouteExpose = Call[RouteExposeIn, Exposure]{"routes", "expose", "mesh:routes:share", Mutation}
	// RouteUnexpose stops serving a service of the control plane through the ingress. It requires an administrator.
	RouteUnexpose = Call[ServiceRef, None]{"routes", "unexpose", "mesh:routes:share", Mutation}
	// RouteExposure reports whether the ingresses serve an exposed service yet.
	RouteExposure = Call[ServiceRef, Exposure]{"routes", "exposure", "mesh:routes:read", Query}

	// CertificateList lists the routes' certificates.
	CertificateList = Call[None, CertificateListOut]{"certificates", "list", "mesh:certificates:read", Query}
	// CertificateCA returns the CA that signs the routes' certificates.
	CertificateCA = Call[None, CertificateCAOut]{"certificates", "ca", "mesh:certificates:read", Query}
	// CertificatePut stores an operator's certificate and its key.
	CertificatePut = Call[CertificatePutIn, Certificate]{"certificates", "put", "mesh:certificates:write", Mutation}
	// CertificateRemove removes an operator's certificate.
	CertificateRemove = Call[CertificateRef, None]{"certificates", "remove", "mesh:certificates:write", Mutation}
	// CertificateRenew requests a new certificate for a name.
	CertificateRenew = Call[CertificateRef, None]{"certificates", "renew", "mesh:certificates:write", Mutation}
	// CertificateACME configures certificates from an ACME server.
	CertificateACME = Call[CertificateACMEIn, None]{"certificates", "acme", "mesh:certificates:write", Mutation}
	// CertificateDNS configures the DNS provider through which ACME orders are validated, which allows wildcards.
	CertificateDNS = Call[CertificateDNSIn, None]{"certificates", "dns", "mesh:certificates:write", Mutation}
)

// RouteListOut lists the deployed routes, sorted by host and path, and the ingresses that serve them.
type RouteListOut struct {
	Routes      []Route      `json:"routes"`
	Ingresses   []Ingress    `json:"ingresses"`
	SharedHosts []SharedHost `json:"sharedHosts"`
	Limited     bool         `json:"limited,omitempty"` // the lists omit the modules and nodes outside the caller's role
	// Passwords lists the passwords that have been set, whether or not they are deployed.
	Passwords []RoutePassword `json:"passwords,omitempty"`
	// Conditions lists the address lists and forward authentications that have been set, and the removed ones that are still deployed.
	Conditions []RouteCondition `json:"conditions,omitempty"`
	// Pending lists the modules whose deployed routes have other passwords or conditions than their next deploy gives them.
	Pending []string `json:"pending,omitempty"`
}

// Route is a deployed route and the nodes that have its container.
type Route struct {
	Host        string   `json:"host"`          // host name
	Path        string   `json:"path"`          // path prefix
	URL         string   `json:"url,omitempty"` // includes the ingress's port, unless that is 443
	Module      string   `json:"module"`
	Port        int      `json:"port,omitempty"`     // the container's port
	Redirect    string   `json:"redirect,omitempty"` // target URL of a route that has no port
	Nodes       []string `json:"nodes"`
	Certificate string   `json:"certificate,omitempty"` // the [Certificate.Source] of the certificate in use
	Protected   bool     `json:"protected,omitempty"`   // it has been deployed with a password
	Restricted  bool     `json:"restricted,omitempty"`  // it has been deployed with a list of allowed addresses
	Auth        string   `json:"auth,omitempty"`        // the sign-in module with which it has been deployed
	Stopped     bool     `json:"stopped,omitempty"`     // its module is stopped, so visitors get the maintenance page
	Service     string   `json:"service,omitempty"`     // the exposed service of the control plane that a route without a port leads to
}

// The services of the control plane that the ingress can serve.
const (
	ServiceDashboard = "dashboard"
	ServiceHooks     = "hooks"
	ServiceAPI       = "api"
	ServiceMetrics   = "metrics"
)

// ServiceRef identifies a service of the control plane.
type ServiceRef struct {
	Service string `json:"service"` // dashboard, hooks, api or metrics
}

// RouteExposeIn gives a service of the control plane a host name, in place of its previous one.
type RouteExposeIn struct {
	Service string `json:"service"` // dashboard, hooks, api or metrics
	Host    string `json:"host"`    // a host name that no module has
}

// Exposure is a service of the control plane that the ingress serves.
type Exposure struct {
	Service  string   `json:"service"`            // dashboard, hooks, api or metrics
	Host     string   `json:"host"`               // host name
	URL      string   `json:"url"`                // includes the ingress's port, unless that is 443
	Waiting  string   `json:"waiting,omitempty"`  // a progress message; empty once every reachable ingress serves it
	Warnings []string `json:"warnings,omitempty"` // problems that waiting will not solve
}

// RouteSelector selects the routes of a module, or of all previews of a repository.
type RouteSelector struct {
	Target   string `json:"target"`             // a module; with previews, a repository's URL or one of its modules
	Previews bool   `json:"previews,omitempty"` // select all routes of the repository's present and future previews
	Host     string `json:"host,omitempty"`     // select only the routes of this host name, and their copies for added names
	Path     string `json:"path,omitempty"`     // select only this path, and those below it
}

// RouteProtectIn makes routes require HTTP basic authentication, conditions, or both. It leaves the other kinds as they are.
type RouteProtectIn struct {
	RouteSelector
	User     string `json:"user"`     // the name that visitors must enter
	Password string `json:"password"` // only a hash is stored, and no method returns it
	// Conditions makes user and password optional.
	Conditions *RouteConditions `json:"conditions,omitempty"`
}

// RouteConditions is what routes can require besides a password. A change takes effect with the next deploy.
type RouteConditions struct {
	From []string   `json:"from,omitzero"`  // the IPv4 and IPv6 addresses and ranges of the clients to admit; at most 5,000
	Auth *RouteAuth `json:"auth,omitempty"` // forward authentication
}

// RouteAuth names the route of a sign-in module that the ingress asks about each request. A 2xx response admits the request, and the
// client gets any other.
type RouteAuth struct {
	Module  string   `json:"module"`            // the sign-in module
	Host    string   `json:"host,omitempty"`    // the route's host name, if the module routes the path to several containers or ports
	Path    string   `json:"path,omitempty"`    // the path to request, with an optional query; default "/"
	Headers []string `json:"headers,omitempty"` // the headers of a 2xx response that the application gets; clients cannot send them
}

// RouteCondition is an address list or a forward authentication.
type RouteCondition struct {
	RouteSelector
	RouteConditions
	ID      string `json:"id"`                // appears in plans as a part of a route's password-id
	Removed bool   `json:"removed,omitempty"` // it has been removed or replaced, and applies until the next deploy
}

// RouteConditionsRef identifies conditions by the selector with which they were set.
type RouteConditionsRef struct {
	RouteSelector
	From bool `json:"from,omitempty"` // the list of allowed addresses
	Auth bool `json:"auth,omitempty"` // the forward authentication
}

// RoutePassword describes a password, without its value.
type RoutePassword struct {
	RouteSelector
	ID   string `json:"id"`   // appears in plans as a route's password-id; it is not derived from the password
	User string `json:"user"` // the name that visitors must enter
}

// RoutePasswordOut describes a password that has been set or removed. For a change of only conditions, it has no id and user.
type RoutePasswordOut struct {
	RoutePassword
	Pending  []string `json:"pending"`            // the deployed modules that get the change only with their next deploy
	Warnings []string `json:"warnings,omitempty"` // ways around the protection, and what would keep the routes closed
}

// Ingress is a node that accepts requests for all routes.
type Ingress struct {
	Node    string `json:"node"`
	Address string `json:"address"` // host:port for HTTPS
	Current bool   `json:"current"` // it has confirmed the current routes and certificates

	PublicAddress string `json:"publicAddress,omitempty"` // host:port for HTTPS from other networks, if the node is behind NAT
}

// SharedHost lets the listed modules, and no others, route different paths of a host name.
type SharedHost struct {
	Host    string   `json:"host"`    // host name
	Modules []string `json:"modules"` // names of the modules; an empty list ends the sharing
}

// The values of [Certificate.Source].
const (
	CertificateFromMesh     = "mesh"
	CertificateFromACME     = "acme"
	CertificateFromOperator = "supplied"
)

// Certificate describes a certificate for route hosts.
type Certificate struct {
	Name    string    `json:"name"` // the host name, or the name under which an operator supplied it
	Source  string    `json:"source"`
	Hosts   []string  `json:"hosts"` // the DNS names that it covers
	Expires time.Time `json:"expires"`
	Renews  time.Time `json:"renews,omitzero"` // zero if Mesh does not renew it
}

// CertificateOrder is an ACME order that is pending or has failed.
type CertificateOrder struct {
	Host  string    `json:"host"`            // host name, or a wildcard such as *.example.org
	Error string    `json:"error,omitempty"` // of the last attempt
	Retry time.Time `json:"retry,omitzero"`  // when the order is next attempted
}

// CertificateListOut lists the certificates in use and all supplied ones.
type CertificateListOut struct {
	Certificates []Certificate      `json:"certificates"`
	Orders       []CertificateOrder `json:"orders"`
	ACME         *ACME              `json:"acme,omitempty"`
	// DNS is the DNS provider, if one is set.
	DNS *DNSProvider `json:"dns,omitempty"`
	// Wildcards lists the wildcard names that are ordered through it once a route needs them.
	Wildcards []string `json:"wildcards,omitempty"`
}

// CertificateCAOut holds the CA that issues certificates of source [CertificateFromMesh].
type CertificateCAOut struct {
	PEM string `json:"pem"` // the CA's certificate
}

// CertificateRef identifies a certificate.
type CertificateRef struct {
	Name string `json:"name"` // a host name to renew, or the name of a supplied certificate to remove
}

// CertificatePutIn supplies a certificate. Its chain and key may have 64 KiB together.
type CertificatePutIn struct {
	Name  string `json:"name"`  // identifies it, in lower-case letters, digits, dashes and dots
	Chain string `json:"chain"` // PEM certificates, leaf first
	Key   string `json:"key"`   // unencrypted PEM private key
}

// ACME configures the CA from which the controller orders certificates. Setting it accepts that CA's terms of service.
type ACME struct {
	Directory string   `json:"directory"`        // https URL of the CA's ACME directory
	Email     string   `json:"email,omitempty"`  // contact address of the account
	CA        string   `json:"ca,omitempty"`     // PEM roots of the directory's own HTTPS server; default: the system's
	Except    []string `json:"except,omitempty"` // domains for which, with their subdomains, nothing is ordered
}

// CertificateACMEIn replaces the ACME configuration.
type CertificateACMEIn struct {
	ACME     *ACME  `json:"acme,omitempty"`     // nil stops ordering
	EABKeyID string `json:"eabKeyId,omitempty"` // key ID of the external account binding that some CAs require for registration
	EABKey   string `json:"eabKey,omitempty"`   // key of that binding, in base64url
}

// The values of [DNSProvider.Name].
const (
	DNSProviderRFC2136    = "rfc2136"
	DNSProviderCloudflare = "cloudflare"
	DNSProviderRoute53    = "route53"
)

// DNSProvider configures DNS-01 validation for the mesh's default domain and for Domains. Host names one label below such
// a domain share a wildcard certificate.
type DNSProvider struct {
	Name    string   `json:"name"`              // rfc2136, cloudflare or route53
	Server  string   `json:"server,omitempty"`  // for rfc2136, the name server that accepts updates, as HOST or HOST:PORT
	Domains []string `json:"domains,omitempty"` // further domains at this provider
	// NameServers lists the servers that must have a challenge's record before the CA checks it. The default is the zone's NS records.
	NameServers []string `json:"nameServers,omitempty"`
}

// CertificateDNSIn replaces the DNS provider.
type CertificateDNSIn struct {
	DNS *DNSProvider `json:"dns,omitempty"` // nil removes the provider and its credentials
	// Credentials is a TSIG key, a Cloudflare API token, or the lines AWS_ACCESS_KEY_ID=KEY and AWS_SECRET_ACCESS_KEY=SECRET. No method returns it.
	Credentials string `json:"credentials,omitempty"`
}

// IngressSettings holds the operators' decisions about routes and certificates, without secrets.
type IngressSettings struct {
	ACME        *ACME        `json:"acme,omitempty"`
	SharedHosts []SharedHost `json:"sharedHosts,omitempty"`
}
