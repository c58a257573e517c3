package schema

import "encoding/json"

// Module is a module.json, the file that describes how to build and run the source next to it.
type Module struct {
	Schema       string              `json:"$schema,omitempty"`
	Name         string              `json:"name"`
	Description  string              `json:"description,omitempty"`
	Provides     []Provision         `json:"provides,omitempty"`
	Requires     []Requirement       `json:"requires,omitempty"`
	Claims       []Claim             `json:"claims,omitempty"`
	Capabilities []string            `json:"capabilities,omitempty"`
	Settings     map[string]Setting  `json:"settings,omitempty"`
	Artifacts    map[string]Artifact `json:"artifacts,omitempty"`
	Resources    []Resource          `json:"resources,omitempty"`
	// Secrets specifies where to write the credential for each service that the module requires. The key is
	// the provision's name, and the value is a file path on the node.
	Secrets map[string]string `json:"secrets,omitempty"`
	// OwnSecrets declares the module's own secrets, keyed by name. Credentials that a provider issues to the
	// module are listed in Secrets instead.
	OwnSecrets map[string]OwnSecret `json:"own-secrets,omitempty"`
	// Inputs lists paths outside the module's directory that its builds can read, relative to the repository
	// root. A change to any of these paths makes the module need a new build.
	Inputs []string `json:"inputs,omitempty"`
	// Compose adds the services of a Docker Compose project to the artifacts and resources.
	Compose *Compose `json:"compose,omitempty"`
	// Profiles describes what `mesh machine install` can write to a physical machine, by name.
	Profiles map[string]Profile `json:"profiles,omitempty"`
	// BuildVariables, unless it is nil, gives builds the config's public variables. It lists the others that they get, as secrets.
	BuildVariables []string `json:"build-variables,omitzero"`
	// Procfile, unless it is nil, supplies the commands of containers and jobs at each build.
	Procfile *Procfile `json:"procfile,omitempty"`
	// RestorePoints specifies when a release first saves the module's data. By default, each new build does.
	RestorePoints string `json:"restore-points,omitempty"`
	// Soak is the number of seconds for which a release watches its first replica. Nil selects the controller's setting.
	Soak *int `json:"soak,omitempty"`
}

// The values of [Module.RestorePoints].
const (
	RestorePointsMigrations = "migrations" // only before a release job or a new outside image
	RestorePointsRequired   = "required"   // before each new build, at any size
)

// Provision is a named service that a module offers to other modules. Scope is "node" or "mesh".
type Provision struct {
	Name  string `json:"name"`
	Scope string `json:"scope"`
	Port  int    `json:"port,omitempty"`
	// Host is the IP address that consumers connect to. It defaults to the node's address.
	Host string `json:"host,omitempty"`
	// Grants is the directory on the provider's node where Mesh delivers the consumers' credentials, one
	// [Grant] file per consumer. If Grants is not set, consumers get an address but no credential.
	Grants string `json:"grants,omitempty"`
}

// Requirement names a provision that a module depends on. In module.json a bare string is short for {"name":
// string}.
type Requirement struct {
	Name     string `json:"name"`
	Optional bool   `json:"optional,omitempty"`
	// Extensions is a pointer so that requirements stay comparable. Read it with [Requirement.ExtensionNames].
	Extensions *[]string `json:"extensions,omitempty"`
	// Databases is a pointer for the same reason. Read it with [Requirement.ExtraDatabases].
	Databases      *[]string `json:"databases,omitempty"`
	KeyspaceEvents string    `json:"keyspace-events,omitempty"`
}

// ExtensionNames returns the PostgreSQL extensions that the provider must install.
func (r Requirement) ExtensionNames() []string {
	if r.Extensions == nil {
		return nil
	}
	return *r.Extensions
}

// Claim is a role, port or device that only one module on a node may hold. Exactly one of Role, Port and
// Device is set. In module.json a bare string is short for a role claim.
type Claim struct {
	Role     string `json:"role,omitempty"`
	Port     int    `json:"port,omitempty"`
	Device   string `json:"device,omitempty"`
	Count    int    `json:"count,omitempty"`
	Topology string `json:"topology,omitempty"`
}

// Setting is a typed parameter, with an optional default, that an assignment can set. Type is "string",
// "integer", "number" or "boolean".
type Setting struct {
	Type        string          `json:"type"`
	Description string          `json:"description,omitempty"`
	Default     json.RawMessage `json:"default,omitempty"`
	Minimum     *float64        `json:"minimum,omitempty"`
	Maximum     *float64        `json:"maximum,omitempty"`
	Enum        []string        `json:"enum,omitempty"`
}

// The kinds of artifact.
const (
	KindImage    = "image"
	KindBundle   = "bundle"
	KindArchive  = "archive"
	KindUpstream = "upstream"
)

// Artifact describes something that a module builds, or an upstream image that it mirrors.
type Artifact struct {
	Kind string `json:"kind"`
	// Path is the source directory of an archive or bundle, relative to the module. "." is the whole module.
	Path string `json:"path,omitempty"`
	// Language is a bundle's language: "go", "node", "rust", "python" or "static". It may be omitted if Path
	// contains exactly one of go.mod, package.json, Cargo.toml and pyproject.toml.
	Language string `json:"language,omitempty"`
	// Package is the main package a Go bundle is built from, as "./cmd/x"; default ".".
	Package string `json:"package,omitempty"`
	// Base is the base image for a bundle that runs in a container: the name of one of the module's upstream
	// artifacts, or [BaseScratch]. The default depends on the language.
	Base string `json:"base,omitempty"`
	// Entrypoint is the command that starts a bundle in a container. The default is the bundle's executable,
	// if the build produces exactly one.
	Entrypoint []string `json:"entrypoint,omitempty"`
	// Dockerfile, Context and Args describe an image build. Context defaults to the Dockerfile's directory.
	// In a bundle, Args holds the variables of the build script.
	Dockerfile string            `json:"dockerfile,omitempty"`
	Context    string            `json:"context,omitempty"`
	Args       map[string]string `json:"args,omitempty"`
	// Reference of an upstream image, with tag or digest.
	Reference string `json:"reference,omitempty"`
	// Platforms lists the "os/arch" pairs to build an image for, or to copy from a multi-platform upstream
	// image.
	Platforms []string `json:"platforms,omitempty"`
	// Target is the Dockerfile stage to build; by default the last.
	Target string `json:"target,omitempty"`
	// Secrets names the repository's build secrets that an image or bundle build can read.
	Secrets []string `json:"secrets,omitempty"`
	// Network controls the network access of the build steps: [NetworkDefault] or [NetworkNone].
	Network string `json:"network,omitempty"`
	// CGO enables cgo in a Go bundle.
	CGO bool `json:"cgo,omitempty"`
	// Files lists extra files and directories to include in a compiled bundle, relative to Path.
	Files []string `json:"files,omitempty"`
	// Output is the directory that a static site's build script writes, relative to Path.
	Output string `json:"output,omitempty"`
	// Fallback is the page of a static site that is served for paths that match no file.
	Fallback string `json:"fallback,omitempty"`
	// DefaultVersion makes a bundle use the language version that its project declares, and this one where it has a choice.
	DefaultVersion string `json:"default-version,omitempty"`
	// SkipMigration removes the commands that migrate a database from a Node bundle's build script.
	SkipMigration bool `json:"skip-migration,omitempty"`
	// Update specifies when an upstream image, or the base images of a Dockerfile, follow their tags.
	Update UpdatePolicy `json:"update,omitempty"`
}

// The values of Artifact.Network.
const (
	NetworkDefault = "default"
	NetworkNone    = "none"
)

// BaseScratch is the [Artifact.Base] value that selects an empty base image. If the module has its own
// artifact named "scratch", that artifact is used instead.
const BaseScratch = "scratch"

// OwnSecret declares a secret that belongs to the module. In module.json a bare string is short for {"path":
// string}.
type OwnSecret struct {
	// Path is the file on the node that receives the secret. It is empty for a secret that is used only as
	// ${secret.NAME}.
	Path string `json:"path,omitempty"`
	// Owner and Mode apply to the file at Path.
	Owner string `json:"owner,omitempty"`
	Mode  string `json:"mode,omitempty"`
	// Given means that an operator must supply the value; it is never generated.
	Given bool `json:"given,omitempty"`
	// Shared gives the secret one value on all nodes.
	Shared bool `json:"shared,omitempty"`
	// KeyPair, if set to "x25519", makes the secret a base64-encoded private key. The module's files can get
	// each node's public key from the ${module.nodes} reference.
	KeyPair string `json:"key-pair,omitempty"`
	// Format is the alphabet and length of a generated shared secret, such as "hex:64".
	Format string `json:"format,omitempty"`
}
