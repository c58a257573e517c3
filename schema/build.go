package schema

import (
	"encoding/json"
	"slices"
	"time"
)

// Job is a request to a builder to build one module. The job's [Result] carries the same ID.
type Job struct {
	Schema     int    `json:"schema"`
	ID         string `json:"id"`
	Repository string `json:"repository"`
	Path       string `json:"path"`
	Ref        string `json:"ref,omitempty"` // git ref, resolved at build time; "" means the remote's HEAD
	Module     string `json:"module,omitempty"`
	// Protocol is the controller's [Protocol]. A builder of another one refuses the job. It is 0 if [Job.IsUpgrade].
	Protocol int `json:"protocol,omitempty"`
	// Credentials gives builders access to a private repository. It is keyed by builder name, with one entry
	// for each builder that may receive the job. Each value is a [RepositoryCredential] encrypted for that
	// builder.
	Credentials map[string]Sealed `json:"credentials,omitempty"`
	Recipe      string            `json:"recipe,omitempty"` // required recipe version; a builder with a different one refuses the job
	Deadline    time.Time         `json:"deadline,omitzero"`
	// Verify builds every artifact twice and compares the results.
	Verify bool `json:"verify,omitempty"`
	// Current identifies the module's current manifest. If it was built from the same git tree and recipe as
	// this job, the outcome is [OutcomeUnchanged].
	Current *CurrentManifest `json:"current,omitempty"`
	// NoCache bypasses the layer and mount caches.
	NoCache bool `json:"noCache,omitempty"`
	// Access maps the name of each builder that may receive the job to a [BuildAccess] encrypted for that
	// builder.
	Access map[string]Sealed `json:"access,omitempty"`
	// Platforms lists the os/arch pairs of the mesh's nodes. It is the default for upstream artifacts that
	// specify no platforms.
	Platforms []string `json:"platforms,omitempty"`
	// Environment, if set, builds the module as NAME-ENVIRONMENT, with separate caches.
	Environment string `json:"environment,omitempty"`
	// Targets selects the platforms of bundles and images. Nil means the builder's own platform.
	Targets *Targets `json:"targets,omitempty"`
	// Generated holds files by name, which are added to the repository's root unless that has a module.json.
	Generated map[string]string `json:"generated,omitempty"`
	// URL is the module's address. It is set only if a build argument refers to it.
	URL string `json:"url,omitempty"`
	// Toolchains is the [Result.Toolchains] of the build of Current, or empty if that is unknown. If it is nil, the
	// result must not have that field either, because older controllers refuse it.
	Toolchains map[string]string `json:"toolchains,omitzero"`
	// Images lists the outside images that the module runs, and then any others of its last build. If it is nil, the result
	// must have no Images, Tags or Variables, because older controllers refuse them.
	Images []UsedImage `json:"images,omitzero"`
	// UpdateImages makes every image follow its tag, and the build fail if a tag cannot be looked up.
	UpdateImages bool `json:"updateImages,omitempty"`
	// Trust maps prefixes of image names to the PEM keys of which one must have signed such an image.
	Trust map[string][]string `json:"trust,omitempty"`
	// Candidate publishes the manifest without moving the tag through which other modules' builds find its images.
	Candidate bool `json:"candidate,omitempty"`
	// ReportBase permits [BuildError.Base] in the result. Older controllers refuse that field.
	ReportBase bool `json:"reportBase,omitempty"`
	// Promote makes the builder take the artifacts of an environment's build of the commit in Ref, and build nothing.
	Promote *Promotion `json:"promote,omitempty"`
}

// IsUpgrade reports whether the job builds a program that an upgrade replaces. A builder of any protocol takes such a job, because
// it could otherwise never be replaced. The previous release must therefore be able to parse it.
func (j Job) IsUpgrade() bool {
	return slices.Contains(UpgradeModules, j.Module)
}

// Promotion identifies the build of an environment whose artifacts a job takes.
type Promotion struct {
	Environment string `json:"environment"`
	Digest      string `json:"digest"` // of the environment's manifest
	// Provenance and Toolchains are from the [Result] of that build.
	Provenance string            `json:"provenance,omitempty"`
	Toolchains map[string]string `json:"toolchains,omitempty"`
	// VariableIDs becomes [Manifest.VariableIDs]. The controller has checked that the artifacts were built with the same values.
	VariableIDs map[string]string `json:"variableIds,omitempty"`
}

// Targets tells a builder which platforms to build for, in a mesh whose nodes have more than one.
type Targets struct {
	// Required lists the platforms of the nodes that need the module. It is never empty.
	Required []string `json:"required"`
	// Optional lists the platforms of the other nodes. They are added if the module can be cross-compiled.
	Optional []string `json:"optional,omitempty"`
	// Native means that a builder of the only required platform is connected, so the others must not emulate it.
	Native bool `json:"native,omitempty"`
	// Declined counts, by builder name, the results with [ReasonPlatformUnavailable] so far. A listed builder
	// declines the job again without cloning.
	Declined map[string]int `json:"declined,omitempty"`
}

// BuildAccess holds the credentials that one build may use. It is only ever sent sealed.
type BuildAccess struct {
	Registries map[string]RegistryLogin `json:"registries,omitempty"` // logins for external image registries, by hostname
	Secrets    map[string][]byte        `json:"secrets,omitempty"`    // the repository's build secrets, by name
	Mirrors    map[string]string        `json:"mirrors,omitempty"`    // mirror addresses, by registry hostname
	Nodes      []string                 `json:"nodes,omitempty"`      // addresses of the mesh's nodes, which build steps must not reach
	// Servers maps the host:port of a git server on a node to the one at which a builder in another network reaches it.
	Servers map[string]string `json:"servers,omitempty"`
	// Variables holds the part of the module's config that the build may use, by name.
	Variables map[string]BuildVariable `json:"variables,omitempty"`
	// ConfigNames lists all variables of the module's config, so that the build can name those that it lacks.
	ConfigNames []string `json:"configNames,omitempty"`
}

// BuildVariable is a variable of a module's config.
type BuildVariable struct {
	ID    string `json:"id"` // random, and changes with the value
	Value string `json:"value"`
	Plain bool   `json:"plain,omitempty"` // the value is not secret
}

// RegistryLogin is a credential for an external image registry.
type RegistryLogin struct {
	User     string `json:"user"`
	Password string `json:"password"`
}

// RepositoryCredential grants read access to a private repository. Builders only receive it sealed.
type RepositoryCredential struct {
	User     string `json:"user,omitempty"`     // user name on the Git server
	Password string `json:"password,omitempty"` // password, token, or the passphrase of PrivateKey
	// PrivateKey is an OpenSSH private key (PEM), for ssh addresses.
	PrivateKey string `json:"privateKey,omitempty"`
	// HostKeys are the SSH server's public keys, in authorized_keys format. A server that presents another
	// key is rejected.
	HostKeys []string `json:"hostKeys,omitempty"`
	// CA is a PEM certificate that replaces the system's CAs for this server. With it, an http URL is fetched with TLS too.
	CA string `json:"ca,omitempty"`
}

// CurrentManifest identifies a module's current manifest and the inputs it was built from.
type CurrentManifest struct {
	Digest string `json:"digest"`
	Tree   string `json:"tree"`
	Recipe string `json:"recipe"`
}

// Outcome is the final state of a build.
type Outcome string

// Build outcomes.
const (
	OutcomeBuilt     Outcome = "built"
	OutcomeUnchanged Outcome = "unchanged"
	OutcomeFailed    Outcome = "failed"
	OutcomeCancelled Outcome = "cancelled"
	OutcomeRefused   Outcome = "refused"
)

// Phase is a stage of a build. See [Phases] for the order.
type Phase string

// The phases of a build.
const (
	PhaseClone    Phase = "clone"
	PhaseRead     Phase = "read"
	PhasePlan     Phase = "plan"
	PhaseBuild    Phase = "build"
	PhaseVerify   Phase = "verify"
	PhasePublish  Phase = "publish"
	PhaseAnnounce Phase = "announce"
)

// Phases lists every phase in the order a build passes through them.
var Phases = []Phase{PhaseClone, PhaseRead, PhasePlan, PhaseBuild, PhaseVerify, PhasePublish, PhaseAnnounce}

// Result is a builder's response to a [Job]. Exactly one is recorded per job.
type Result struct {
	Schema     int         `json:"schema"`
	ID         string      `json:"id"`
	Outcome    Outcome     `json:"outcome"`
	Repository string      `json:"repository"`
	Path       string      `json:"path"`
	Ref        string      `json:"ref,omitempty"`
	Module     string      `json:"module,omitempty"`
	Commit     string      `json:"commit,omitempty"`
	Tree       string      `json:"tree,omitempty"`
	Digest     string      `json:"digest,omitempty"`   // manifest digest
	Manifest   *Manifest   `json:"manifest,omitempty"` // nil unless the outcome is built or unchanged
	Phases     []PhaseTime `json:"phases,omitempty"`
	// Provenance is the digest of the signed statement attached to the manifest.
	Provenance string `json:"provenance,omitempty"`
	// Toolchains maps the reference of each toolchain image to the digest that the build used. It is not in the
	// manifest, which is the same whether or not a toolchain runs in a container.
	Toolchains map[string]string `json:"toolchains,omitempty"`
	// Images describes the manifest's images, by artifact name.
	Images map[string]ImageFacts `json:"images,omitempty"`
	// Tags maps the references that are updated only on request to the digests that their tags have now, where known.
	Tags map[string]string `json:"tags,omitempty"`
	// Variables names the Compose variables that decided what was built. The config cannot change that.
	Variables []string `json:"variables,omitempty"`
	// Reproducible holds the result of building twice, by artifact name. It is nil unless Job.Verify was set.
	Reproducible map[string]Reproduction `json:"reproducible,omitempty"`
	Log          string                  `json:"log,omitempty"` // end of the build log, at most 64 KiB
	Error        *BuildError             `json:"error,omitempty"`
	Builder      string                  `json:"builder"`
	Started      time.Time               `json:"started"`
	Ended        time.Time               `json:"ended"`
}

// Reproduction is the result of building an artifact twice. Same is true if both builds were identical.
// Otherwise Difference describes the first differing layer and file.
type Reproduction struct {
	Same       bool   `json:"same"`
	Difference string `json:"difference,omitempty"`
}

// DifferenceNetwork is the prefix of [Reproduction.Difference] for an artifact that was built with network
// access. Such a build is not expected to be reproducible.
const DifferenceNetwork = "built with network access: "

// PhaseTime records how long one phase of a build took. Artifact is set only for [PhaseBuild].
type PhaseTime struct {
	Phase    Phase  `json:"phase"`
	Artifact string `json:"artifact,omitempty"`
	Millis   int64  `json:"millis"`
}

// Reasons of a [BuildError] that the controller acts on.
const (
	// ReasonBaseNotPublished is the [BuildError] reason when a module's base image comes from another module that
	// has not been built yet. Retry the build after building that module; no source change is needed.
	ReasonBaseNotPublished = "BaseNotPublished"
	// ReasonPlatformUnavailable is the [BuildError] reason when a builder cannot run build steps for a required
	// platform. The controller then offers the job to the other builders.
	ReasonPlatformUnavailable = "PlatformUnavailable"
	// ReasonMalformedJob is the [BuildError] reason when a builder cannot parse a job.
	ReasonMalformedJob = "MalformedJob"
	// ReasonBuilderOutdated is the [BuildError] reason when the builder's [Protocol] is not the job's. The module is not
	// marked as failed, so `mesh build --behind` tries it again.
	ReasonBuilderOutdated = "BuilderOutdated"
)

// BuildError explains why a build failed and how to fix it. Reason is a code such as "RepositoryUnreachable".
type BuildError struct {
	Reason  string `json:"reason"`
	Message string `json:"message"`
	Remedy  string `json:"remedy,omitempty"`
	Base    string `json:"base,omitempty"` // the module whose image is not published yet
}

// Progress is one log line of a running build, published with routing key build.progress.<id>.
type Progress struct {
	ID       string    `json:"id"` // ID of the build
	Phase    Phase     `json:"phase,omitempty"`
	Artifact string    `json:"artifact,omitempty"`
	Line     string    `json:"line,omitempty"`
	Builder  string    `json:"builder"`
	At       time.Time `json:"at"`
}

// Report is a host's status report, published with routing key report.<node>.
type Report struct {
	Schema       int                        `json:"schema"`
	Node         string                     `json:"node"`
	Epoch        int64                      `json:"epoch"`
	Seen         int64                      `json:"seen"`    // generation of the last declaration received
	Applied      int64                      `json:"applied"` // generation of the last declaration applied
	AppliedHash  string                     `json:"appliedHash,omitempty"`
	Sequence     int64                      `json:"sequence"`          // increases with each report
	Outcome      string                     `json:"outcome,omitempty"` // result of the last apply: applied, rolled-back, failed or refused
	Cause        string                     `json:"cause,omitempty"`   // first error that occurred when the host last applied a declaration
	Refused      int64                      `json:"refused,omitempty"` // generation that the host refused, if any
	Resources    []ResourceStatus           `json:"resources"`
	Agent        Agent                      `json:"agent"`
	Capabilities []string                   `json:"capabilities"`
	Inventory    map[string]json.RawMessage `json:"inventory,omitempty"`
}

// InventoryMachine is the key in [Report.Inventory] for the reporting node's [Machine].
const InventoryMachine = "machine"

// Machine distinguishes machines that share a node identity, for example because a disk was cloned.
type Machine struct {
	Session  string `json:"session"` // identifies the broker connection; changes on every reconnect
	Hostname string `json:"hostname"`
	ID       string `json:"id,omitempty"`      // hardware ID if readable, otherwise /etc/machine-id
	Address  string `json:"address,omitempty"` // source address of the broker connection
}

// InventoryBroker is the key in [Report.Inventory] for a [BrokerStatus]. The host includes it only when
// answering a local status query. The controller does not need it: receiving a report already proves that the
// host is connected to the broker.
const InventoryBroker = "broker"

// BrokerStatus is the state of a host's broker connection. Fix suggests a remedy for Problem, if one is
// known.
type BrokerStatus struct {
	Connected bool   `json:"connected"`
	Problem   string `json:"problem,omitempty"`
	Fix       string `json:"fix,omitempty"`
}

// InventoryDevices is the key in [Report.Inventory] for the machine's list of [Device] values.
const InventoryDevices = "devices"

// Device is a device file, such as a GPU's, that can be passed to a container.
type Device struct {
	// Class is gpu, nvidia, kvm, tun, fuse, serial, video or an operator-defined name.
	Class string `json:"class"`
	Path  string `json:"path"`
	// Attributes describe the device. Some are set by the operator, and others come from the kernel. For a
	// GPU, the kernel supplies "vendor" and "device" (PCI IDs) and "pci" (PCI address).
	Attributes map[string]string `json:"attributes,omitempty"`
	// Links maps a link type, such as "nvlink", to the paths of the connected devices of the same class.
	// Links are symmetric.
	Links map[string][]string `json:"links,omitempty"`
	// Sharing is the device's sharing mode, or empty if the device cannot be shared. The scheduler compares
	// it with the mode that a device request asks for.
	Sharing string `json:"sharing,omitempty"`
}

// InventoryCapacity is the key in [Report.Inventory] for the machine's [Capacity].
const InventoryCapacity = "capacity"

// Capacity is a machine's total CPU, memory and disk, including what is in use. Zero means unknown. If the
// machine is itself a container, the values are that container's limits.
type Capacity struct {
	CPU    int64 `json:"cpu,omitempty"`    // thousandths of a core
	Memory int64 `json:"memory,omitempty"` // bytes
	// Disk is the size in bytes of the file system that holds the host's state and, by default, container
	// images.
	Disk int64 `json:"disk,omitempty"`
}

// InventoryImages is a key in [Report.Inventory]. Its value is a sorted []string of the declared images that
// the node has already pulled, including those in site.cacheImages. Each image reference is spelled as in the
// declaration. The key is absent while the container engine is unreachable.
const InventoryImages = "images"

// CapabilityContainers is reported by a host while its container engine is reachable.
const CapabilityContainers = "container-runtime"

// CapabilityTunnel is reported by a host that has the privileges and system support to create a network
// tunnel.
const CapabilityTunnel = "tunnel"

// ResourceStatus is one resource as the host sees it. Phase is one of applied, running,
// starting, failing, failed, stopped, removed.
type ResourceStatus struct {
	ID       string    `json:"id"` // resource ID in the form "<module>/<id>"
	Type     string    `json:"type"`
	Phase    string    `json:"phase"`
	Digest   string    `json:"digest,omitempty"` // observed digest or image reference
	Restarts int       `json:"restarts,omitempty"`
	Since    time.Time `json:"since,omitzero"`
	LastExit *int      `json:"lastExit,omitempty"`
	Message  string    `json:"message,omitempty"` // why it fails or has been crashing
	Drift    string    `json:"drift,omitempty"`
}

// Failing reports whether the phase is failing or failed.
func (s ResourceStatus) Failing() bool { return s.Phase == "failing" || s.Phase == "failed" }

// Agent describes a node's mesh-host program and its machine. DiskFree and MemoryFree are in bytes.
type Agent struct {
	Version    string    `json:"version"`
	Schema     int       `json:"schema"` // newest document schema version that the host supports
	Clock      time.Time `json:"clock"`
	Platform   string    `json:"platform"` // os/arch, such as linux/amd64
	Address    string    `json:"address,omitempty"`
	DiskFree   int64     `json:"diskFree,omitempty"`
	MemoryFree int64     `json:"memoryFree,omitempty"`
}
