package schema

import "encoding/json"

// Declaration is the complete desired state of one node. Hash is computed by [HashDeclaration]. Signature is
// an Ed25519 signature over the canonical JSON of all the other fields.
type Declaration struct {
	Schema     int               `json:"schema"`
	Node       string            `json:"node"`
	Epoch      int64             `json:"epoch"`
	Generation int64             `json:"generation"`
	Hash       string            `json:"hash,omitempty"`
	Modules    map[string]string `json:"modules"`   // module name to manifest digest
	Resources  []Resource        `json:"resources"` // ordered by dependency; ids "<module>/<id>"
	Host       HostSection       `json:"host"`
	Devices    DeviceSection     `json:"devices"`
	Instances  []json.RawMessage `json:"instances"`
	Site       SiteSection       `json:"site"`
	Daemon     json.RawMessage   `json:"daemon,omitempty"`
	Signature  []byte            `json:"signature,omitempty"`
	// Retries maps a module to the last generation that asked to retry it. A host leaves a module rolled back
	// until its resources or its entry change. If Retries is nil, every generation retries every module. The
	// field is not part of Hash.
	Retries map[string]int64 `json:"retries,omitzero"`
	// Trials names the modules whose new version the host compares with the previous one. The field is not part of Hash.
	Trials map[string]Trial `json:"trials,omitempty"`
}

// Trial asks a host to request the same pages from both versions of a module, and then to watch the visitors' requests.
type Trial struct {
	Generation int64 `json:"generation"` // of the declaration that first had it
	// Seconds is the length of the soak. With 0, a replica is watched only briefly, and only if it has visitors.
	Seconds float64 `json:"seconds,omitzero"`
	// AsksOnly leaves out the soak, also with visitors.
	AsksOnly bool `json:"asksOnly,omitzero"`
	// JobSeconds is how long ago the release's first job started, or 0 if it has none.
	JobSeconds int64 `json:"jobSeconds,omitzero"`
}

// SetRetries carries over the previous declaration's Retries, and asks the host to retry the given modules.
// Call it after setting Generation and Modules, and before signing.
func (d *Declaration) SetRetries(previous map[string]int64, retry ...string) {
	d.Retries = map[string]int64{}
	for module, generation := range previous {
		if _, declared := d.Modules[module]; declared {
			d.Retries[module] = generation
		}
	}
	for _, module := range retry {
		d.Retries[module] = d.Generation
	}
}

// HostSection is the part of a declaration that configures the host. Controller extensions each contribute
// entries, which are merged by key.
type HostSection struct {
	Config    map[string]json.RawMessage `json:"config"`
	Telemetry map[string]json.RawMessage `json:"telemetry"`
	Access    map[string]json.RawMessage `json:"access"`
}

// ConfigArtifactStore is the key in [HostSection.Config] whose value is an [ArtifactStore].
const ConfigArtifactStore = "artifact-store"

// ArtifactStore holds the address and credentials of the mesh's registry. The host needs the address because
// image references contain only the placeholder [RegistryName].
type ArtifactStore struct {
	URL         string  `json:"url"` // https://host:port
	CA          string  `json:"ca"`  // the registry's CA certificate, in PEM format
	Fingerprint string  `json:"fingerprint,omitempty"`
	Token       *Sealed `json:"token,omitempty"`     // bearer token, pull only
	Addresses   string  `json:"addresses,omitempty"` // host:port of further registries with the same storage, separated by spaces
}

// DeviceSection is the part of a declaration that allocates devices. Each entry is a [DeviceAssignment];
// entries are merged by their "allocationId" field.
type DeviceSection struct {
	Assignments []json.RawMessage `json:"assignments"`
}

// DeviceAssignment grants devices to the containers of Module. If Module is empty, the devices are only
// reserved.
type DeviceAssignment struct {
	AllocationID string   `json:"allocationId"`
	Module       string   `json:"module,omitempty"`
	Devices      []Device `json:"devices"`
}

// SiteSection is the "site" part of a declaration, which lists the images that the node should cache.
// Contributions from controller extensions are merged by field.
type SiteSection struct {
	CacheImages []string `json:"cacheImages"`
}

// Credential is the JSON content of a credential file. Empty fields are omitted.
type Credential struct {
	URL         string `json:"url,omitempty"`         // the server's URL
	Host        string `json:"host,omitempty"`        // the server's host name or address
	Port        int    `json:"port,omitempty"`        // the server's TCP port
	User        string `json:"user,omitempty"`        // user name, or the access key of an S3 bucket
	Password    string `json:"password,omitempty"`    // password, token, or the secret key of an S3 bucket
	Database    string `json:"database,omitempty"`    // name of the database
	CA          string `json:"ca,omitempty"`          // the server's CA certificate, in PEM format
	Fingerprint string `json:"fingerprint,omitempty"` // sha256:<hex> of the server's public key
	Addresses   string `json:"addresses,omitempty"`   // host:port of further servers of a broker or registry, separated by spaces
}

// ModuleNode describes one node that a module is assigned to. The ${module.nodes} reference expands to a list
// of these, sorted by name. The list includes the local node.
type ModuleNode struct {
	Node    string `json:"node"`
	Address string `json:"address"` // at which the local node reaches it
	// Remote is set for a node outside the control plane's network.
	Remote bool `json:"remote,omitempty"`
	// Private is the node's address on the private network, or empty if it is not a member.
	Private string `json:"private,omitempty"`
	// Keys holds the base64 public keys of the module's key pairs on this node, by secret name.
	Keys map[string]string `json:"keys,omitempty"`
}

// Grant tells a provider module, such as a database, to create an account for a module that uses it (the
// consumer). Mesh writes it to "<consumer>.<node>.json" in the provider's grants directory.
type Grant struct {
	Schema    int               `json:"schema"`
	Consumer  string            `json:"consumer"` // module name
	Node      string            `json:"node"`     // the consumer's node
	Provision string            `json:"provision"`
	User      string            `json:"user"`
	Password  string            `json:"password"`
	Database  string            `json:"database,omitempty"`
	Wishes    map[string]string `json:"wishes,omitempty"`
	// Owner and Create are set only in a shared grant; see [AcceptsSharedGrants]. Owner is the module that the
	// database belongs to. Create is [CreateFirst], [CreateAlways] or [CreateNever].
	Owner  string `json:"owner,omitempty"`
	Create string `json:"create,omitempty"`
}
