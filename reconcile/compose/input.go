package compose

import (
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// FoundationModule is the pseudo-module that owns the resources installed by genesis and the provisions that
// no real module provides.
const FoundationModule = "foundation"

// Node holds the node properties that affect composition. Platform and Schema are zero until the node first
// reports.
type Node struct {
	Name         string
	Address      string
	Platform     string // os/arch
	Schema       int    // newest schema version that its host supports
	Capabilities []string
	Fingerprint  string // fingerprint of its current sealing key
	Number       int    // permanent unique number that determines its private address; 0 if unset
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

// InUse names the one provider that the whole mesh must use for a provision, such as the active registry.
// That provider holds the only copy of the data, so assigning another provider does not switch consumers to
// it.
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

// Secret is one of a module's own secrets on the node being composed.
type Secret struct {
	Module string
	Name   string
	Given  bool
	Sealed schema.Sealed
}

// Credential is a provision's credential for a consumer on the node being composed.
type Credential struct {
	Consumer     string
	Provision    string
	Provider     string // module, or FoundationModule
	ProviderNode string // empty for the foundation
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
	PublicKeys    []PublicKey       // public keys of the key-pair secrets of this node's modules, from every node that runs them
	Foundation    []schema.Resource // resources installed by genesis, with IDs of the form "foundation/<id>"
	ArtifactStore *schema.ArtifactStore
	// Previous is the last pushed declaration, or nil. The resources of held-back modules are copied from it.
	Previous *schema.Declaration
	// Blocked lists modules that the caller holds back, for example because their devices could not be booked.
	Blocked []api.Blocked
}
