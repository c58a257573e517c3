package compose

import (
	"net/netip"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/protection"
	"github.com/mesh-control/mesh/schema"
)

// FoundationModule is the name of a pseudo-module that provides the database, broker and registry set up by
// the installer. Once a real module provides one of these services, that module is used instead.
const FoundationModule = "foundation"

// Node holds the properties of a node that are needed to compute its declaration. Platform and Schema are
// zero until the node sends its first report.
type Node struct {
	Name         string
	Address      string
	Platform     string // os/arch
	Schema       int    // newest declaration schema version that the node's mesh-host supports
	Capabilities []string
	Fingerprint  string // fingerprint of the public key to which the node's secrets are currently encrypted
	Number       int    // the node's permanent unique number, which determines its private network address; 0 if unset

	PrivateRange netip.Prefix // range of the private network; the zero value means [schema.DefaultPrivateRange]

	PublicAddress string // IP address or host name that NAT maps to Address; usually empty
	Remote        bool   // the node is outside the control plane's network; see [Node.AddressFrom]

	// HostOutdated is set if the node's host has reported a lower protocol than [schema.Protocol].
	HostOutdated bool
}

// Assignment is the decision to run a module on a node, with its settings, bindings and pin.
type Assignment struct {
	Module   string
	Node     string
	Settings map[string]string
	Bindings map[string]string   // chosen provider ("module@node"), keyed by provision name
	Pinned   *Manifest           // manifest to run; nil means the module's newest
	Config   *api.ConfigRevision // config to run; nil means the module's current one
}

// Manifest is a built manifest with its digest.
type Manifest struct {
	Digest   string
	Document schema.Manifest
}

// InUse names the module that currently provides a shared service, such as the registry that holds the mesh's
// images. Other modules may offer the same service, but they lack the data, so all consumers use this one.
type InUse struct {
	Provision string
	Module    string // name of the providing module, or FoundationModule
	Node      string // the provider's node; empty if Module is FoundationModule
	Host      string
	Port      int
}

// Mesh is the mesh-wide state needed to bind requirements to providers.
type Mesh struct {
	Nodes       []Node
	Assignments []Assignment
	Manifests   map[string]Manifest // newest manifest of each module, keyed by module name
	InUse       []InUse
	Broker      schema.Broker                // empty unless hosts must use another broker than they joined with
	Databases   map[string][]Database        // keyed by the module that owns them
	Shares      map[string]map[string]string // the module whose database a consumer uses, keyed by consumer and provision
	Handovers   map[string][]Handover        // keyed by the module that they hold back
	Stopped     []string                     // modules that stay assigned but run nothing
	HostNames   map[string]HostName          // the host names that are routed or shared
	Domain      string                       // of default host names; empty means localhost
	Domains     map[string][]api.Domain      // the added and stored default host names, keyed by module
	Configs     map[string]int               // the current revision of each config, keyed by [ConfigOwner]
	Granted     map[string][]string          // the grants of each Compose module; see [NeededGrants]
	PathRules   map[string][]api.PathRule    // keyed by module, and sorted by container and path
	// Counts holds the numbers of copies that operators have set, by module.
	Counts map[string]api.ContainerCounts
	// Environments holds the environment of each module that belongs to one.
	Environments map[string]api.Environment
	// Passwords holds the passwords of routes. The first that selects a route applies.
	Passwords []api.RoutePassword
	// Protections holds the conditions of routes too, and which are deployed. Only Mesh's own packages can fill it in.
	Protections protection.Set
	// LegacyDefaults is set for a mesh that was installed before its postgres required TLS.
	LegacyDefaults bool
	// RefusePlaintext blocks the consumers that would reach a provider without TLS at a public address. It is false while a
	// rollback, stop or restore is composed.
	RefusePlaintext bool
	// Reverts is set while a rollback, stop or start is composed. An outdated host gets those.
	Reverts bool
	// ControllerProtocol is the lowest protocol of a controller or catalogue that can still run on the database.
	ControllerProtocol int

	index *meshIndex // lookup tables; nil until built by [Mesh.Indexed]
}

// Manifest returns the assignment's pinned manifest, or else the module's newest. ok is false if the module
// has never been built.
func (m Mesh) Manifest(a Assignment) (manifest Manifest, ok bool) {
	if a.Pinned != nil {
		return *a.Pinned, true
	}
	manifest, ok = m.Manifests[a.Module]
	return manifest, ok
}

// On returns the manifest that a module uses on a node: its pinned manifest if it is pinned there, and
// otherwise its newest.
func (m Mesh) On(module, node string) Manifest {
	assignment := Assignment{Module: module}
	for _, a := range m.Indexed().index.assigned[node] {
		if a.Module == module {
			assignment = a
		}
	}
	manifest, _ := m.Manifest(assignment)
	return manifest
}

// Secret is a secret that a module declares for its own use, encrypted for the node whose declaration is
// being computed.
type Secret struct {
	Module string
	Name   string
	Given  bool
	Sealed schema.Sealed
}

// Credential is a module's encrypted login for a service, such as a database. Consumer names the module,
// which runs on this node. Provision names the service.
type Credential struct {
	Consumer     string
	Provision    string
	Provider     string // module, or FoundationModule
	ProviderNode string // node that runs the provider; empty if Provider is FoundationModule
	Sealed       schema.Sealed
}

// Grant is the sealed credential of a module that uses a provider, such as a database. The provider receives
// it in order to create that module's account.
type Grant struct {
	Provider     string
	Provision    string
	Consumer     string
	ConsumerNode string
	Sealed       schema.Sealed
	Serial       int  // see [schema.GrantID]
	Replaced     bool // the consumer no longer gets this login, but may still be running with it
}

// Input is everything that determines a node's declaration.
type Input struct {
	Mesh          Mesh
	Node          string
	Secrets       []Secret
	Credentials   []Credential
	Grants        []Grant
	Config        map[string][]Variable // keyed by module
	PublicKeys    []PublicKey           // for each module on this node, the public keys of that module's instances on all nodes
	Foundation    []schema.Resource     // resources installed by genesis, with IDs of the form "foundation/<id>"
	ArtifactStore *schema.ArtifactStore
	OwnBroker     schema.Broker // the controller's; declared only to nodes that reach it at a public address
	DatabaseCA    string        // PEM certificate that verifies the postgres module
	// Previous is the last pushed declaration, or nil. The resources of held-back modules are copied from it.
	Previous *schema.Declaration
	// Blocked lists modules that the caller wants left at their last pushed version, for example because
	// their devices could not be reserved.
	Blocked []api.Blocked
}
