package compose

import (
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// FoundationModule is a pseudo-module that owns the resources that the installer created. It also acts as the
// provider of the installer's services, as long as no real module provides them.
const FoundationModule = "foundation"

// Node holds the node properties that affect composition. Platform and Schema are zero until the node first
// reports.
type Node struct {
	Name         string
	Address      string
	Platform     string // os/arch
	Schema       int    // newest schema version that its host supports
	Capabilities []string
	Fingerprint  string // fingerprint of the public key to which the node's secrets are currently encrypted
	Number       int    // the node's permanent unique number, which determines its private network address; 0 if unset
}

// Assignment is the decision to run a module on a node, with its settings, bindings and pin.
type Assignment struct {
	Module   string
	Node     string
	Settings map[string]string
	Bindings map[string]string // chosen provider ("module@node"), keyed by provision name
	Pinned   *Manifest         // manifest to run; nil means the module's newest
}

// Manifest is a built manifest with its digest.
type Manifest struct {
	Digest   string
	Document schema.Manifest
}

// InUse names the active provider of a provision, such as the registry that holds the mesh's images. All
// consumers bind to the active provider even if other providers are assigned, because the others lack its
// data.
type InUse struct {
	Provision string
	Module    string // name of the providing module, or FoundationModule
	Node      string // empty for the foundation
	Host      string
	Port      int
}

// Mesh is the mesh-wide state needed to bind requirements to providers.
type Mesh struct {
	Nodes       []Node
	Assignments []Assignment
	Manifests   map[string]Manifest // newest manifest of each module, keyed by module name
	InUse       []InUse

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

// Credential is the encrypted login with which a module on this node (Consumer) uses a service that it
// requires (Provision), such as a database.
type Credential struct {
	Consumer     string
	Provision    string
	Provider     string // module, or FoundationModule
	ProviderNode string // node that runs the provider; empty if Provider is FoundationModule
	Sealed       schema.Sealed
}

// Grant is a consumer's sealed credential, delivered to a provider on the node being composed so that the
// provider can create the account.
type Grant struct {
	Provider     string
	Provision    string
	Consumer     string
	ConsumerNode string
	Sealed       schema.Sealed
}

// Input is everything that determines a node's declaration.
type Input struct {
	Mesh          Mesh
	Node          string
	Secrets       []Secret
	Credentials   []Credential
	Grants        []Grant
	PublicKeys    []PublicKey       // public keys of this node's modules, collected from every node that runs the same module
	Foundation    []schema.Resource // resources installed by genesis, with IDs of the form "foundation/<id>"
	ArtifactStore *schema.ArtifactStore
	// Previous is the last pushed declaration, or nil. The resources of held-back modules are copied from it.
	Previous *schema.Declaration
	// Blocked lists modules that the caller holds back, for example because their devices could not be booked.
	Blocked []api.Blocked
}
