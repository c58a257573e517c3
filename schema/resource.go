package schema

import (
	"cmp"
	"path"
	"slices"
	"strings"
)

// The types of resource.
const (
	TypeDirectory = "directory"
	TypeFile      = "file"
	TypeArchive   = "archive"
	TypeContainer = "container"
	TypeService   = "service"
	TypeJob       = "job"
)

// Resource is one entry in the "resources" list of a module.json, manifest or declaration. Most fields apply
// only to some resource types, as noted below, and the parser rejects them on other types.
//
// A module.json names a build output in the Artifact field. Manifests and declarations instead use Source and
// Digest for archives, and Image for containers.
type Resource struct {
	// ID is unique in its module; in a declaration it is "<module>/<id>".
	ID    string   `json:"id"`
	Type  string   `json:"type"`
	After []string `json:"after,omitempty"` // IDs of the resources to apply first

	Artifact string `json:"artifact,omitempty"` // name of the artifact to use; only in module.json

	Path  string `json:"path,omitempty"`  // for directories, files and archives: the path on the node
	Mode  string `json:"mode,omitempty"`  // for directories and files: octal permissions, such as "0644"
	Owner string `json:"owner,omitempty"` // for directories and files: "user" or "user:group", by name or ID

	Content *string `json:"content,omitempty"` // for files: the text to write
	Sealed  *Sealed `json:"sealed,omitempty"`  // for files: encrypted content; only in declarations

	Source string `json:"source,omitempty"` // for archives: https://registry.mesh/v2/modules/<module>/blobs/<digest>
	Digest string `json:"digest,omitempty"` // for archives: sha256:<hex> of the uncompressed tar
	Strip  int    `json:"strip,omitempty"`  // for archives: number of leading path components to remove
	// SyncTo is a persistent directory that the host copies the archive's files into. Files that containers
	// have written there are kept.
	SyncTo string `json:"sync-to,omitempty"`

	Image        string            `json:"image,omitempty"` // for containers: registry.mesh/<repository>@sha256:<hex>
	Command      []string          `json:"command,omitempty"`
	Entrypoint   []string          `json:"entrypoint,omitempty"`
	Env          map[string]string `json:"env,omitempty"`       // for containers and services
	EnvFiles     []string          `json:"env-files,omitempty"` // for containers only
	Mounts       []Mount           `json:"mounts,omitempty"`
	Ports        []Port            `json:"ports,omitempty"`
	Networks     []string          `json:"networks,omitempty"` // network names, or "host"; default is the container engine's bridge
	DNS          []string          `json:"dns,omitempty"`      // DNS server addresses, tried before the node's own
	Devices      []string          `json:"devices,omitempty"`
	Limits       *Limits           `json:"limits,omitempty"`
	User         string            `json:"user,omitempty"` // user that the container or service runs as
	Capabilities []string          `json:"capabilities,omitempty"`
	ReadOnly     bool              `json:"read-only,omitempty"`
	Restart      string            `json:"restart,omitempty"` // for containers and services: "always" (default), "on-failure" or "no"
	StopSignal   string            `json:"stop-signal,omitempty"`
	StopTimeout  int               `json:"stop-timeout,omitempty"` // seconds
	Health       *Health           `json:"health,omitempty"`       // for containers and services
	Labels       map[string]string `json:"labels,omitempty"`

	Files            []ContainerFile   `json:"files,omitempty"`
	EnvFileFormat    string            `json:"env-file-format,omitempty"` // [EnvFileCompose], or empty to read env file values literally
	RunOnce          bool              `json:"run-once,omitempty"`        // run to completion; dependent resources wait for exit code 0
	Init             bool              `json:"init,omitempty"`
	WorkingDir       string            `json:"working-dir,omitempty"`
	Hostname         string            `json:"hostname,omitempty"`
	Aliases          []string          `json:"aliases,omitempty"`     // additional DNS names on the container's networks
	ExtraHosts       []string          `json:"extra-hosts,omitempty"` // /etc/hosts entries, as "name:address"
	Tmpfs            []string          `json:"tmpfs,omitempty"`       // "path" or "path:options"
	ShmSize          int64             `json:"shm-size,omitempty"`    // bytes
	Ulimits          map[string]Ulimit `json:"ulimits,omitempty"`
	Sysctls          map[string]string `json:"sysctls,omitempty"`
	DropCapabilities []string          `json:"drop-capabilities,omitempty"`
	Groups           []string          `json:"groups,omitempty"` // supplementary groups
	SecurityOptions  []string          `json:"security-options,omitempty"`
	Privileged       bool              `json:"privileged,omitempty"`
	StdinOpen        bool              `json:"stdin-open,omitempty"`
	TTY              bool              `json:"tty,omitempty"`
	// Secrets holds the encrypted values that Env and Files refer to, keyed by [Reference.SecretKey]. It is
	// set only in declarations. The host expands ${…} references in Env and Files only if Secrets has
	// entries.
	Secrets map[string]Sealed `json:"secrets,omitempty"`
	// ExpandCommand makes the host expand the references in [Resource.Commands] too. It is set only in declarations.
	ExpandCommand bool `json:"expand-command,omitempty"`

	Routes   []Route `json:"routes,omitempty"`    // for containers
	When     string  `json:"when,omitempty"`      // for jobs: [WhenRelease] or empty
	Schedule string  `json:"schedule,omitempty"`  // for jobs: a cron expression
	TimeZone string  `json:"time-zone,omitempty"` // for jobs: the IANA time zone of Schedule; default UTC
	Timeout  int     `json:"timeout,omitempty"`   // for jobs: seconds
	Handover bool    `json:"handover,omitempty"`  // for services: start the new process before stopping the old one

	// The following fields describe a VM, and exist only in module.json.
	CPUs      int      `json:"cpus,omitempty"`
	Memory    int64    `json:"memory,omitempty"`     // bytes
	Disk      int64    `json:"disk,omitempty"`       // bytes
	CloudInit string   `json:"cloud-init,omitempty"` // path of the user data, relative to the module's directory
	Root      string   `json:"root,omitempty"`       // "persistent" (default) or "reset"
	Firmware  string   `json:"firmware,omitempty"`   // "bios" (default) or "uefi"
	Emulate   bool     `json:"emulate,omitempty"`
	Sandbox   *Sandbox `json:"sandbox,omitempty"`
	Network   string   `json:"network,omitempty"` // for a sandbox's template: "outbound" or empty

	Exec      string   `json:"exec,omitempty"` // for services: absolute path of the program
	Args      []string `json:"args,omitempty"` // for services: the program's arguments
	Directory string   `json:"directory,omitempty"`
	RestartOn []string `json:"restart-on,omitempty"` // for services: restart when a resource with one of these IDs changes
}

// WhenRelease marks a job that runs once per release, before any replica changes.
const WhenRelease = "release"

// RunsImage reports whether r is a container or a job.
func (r Resource) RunsImage() bool { return r.Type == TypeContainer || r.Type == TypeJob }

// HasMountAt reports whether a container has its own mount, file or tmpfs at a path.
func (r Resource) HasMountAt(target string) bool {
	return slices.ContainsFunc(r.Mounts, func(m Mount) bool { return path.Clean(m.Target) == target }) ||
		slices.ContainsFunc(r.Files, func(f ContainerFile) bool { return path.Clean(f.Target) == target }) ||
		slices.ContainsFunc(r.Tmpfs, func(entry string) bool { return path.Clean(strings.Split(entry, ":")[0]) == target })
}

// Commands returns pointers to the container's command, entrypoint and health check command.
func (r *Resource) Commands() []*[]string {
	if r.Health == nil {
		return []*[]string{&r.Command, &r.Entrypoint}
	}
	return []*[]string{&r.Command, &r.Entrypoint, &r.Health.Exec}
}

// Mount attaches a path of the node (Source) or a volume of the module (Volume) to a container.
type Mount struct {
	Source   string `json:"source,omitempty"`
	Volume   string `json:"volume,omitempty"`
	Target   string `json:"target"`
	ReadOnly bool   `json:"read-only,omitempty"`
	// Disposable marks data that may be lost, so the mount does not make the module stateful.
	Disposable bool `json:"disposable,omitempty"`
	// Create makes the host create Source as a directory if it is missing. The host never removes it.
	Create bool `json:"create,omitempty"`
}

// Port publishes a container's port on the node. Address is the node address to listen on; the default is all
// addresses. Host is the port number on the node; 0 means the same as Container.
type Port struct {
	Container int    `json:"container"`
	Host      int    `json:"host,omitempty"`
	Address   string `json:"address,omitempty"`
	Protocol  string `json:"protocol,omitempty"` // "tcp" (default) or "udp"
	// HostSetting names the setting that supplies Host. The controller resolves it, so declarations never have it.
	HostSetting string `json:"host-setting,omitempty"`
	// Internal closes the port to machines outside the mesh. The controller turns it into a label, so declarations never have it.
	Internal bool `json:"internal,omitempty"`
}

// Published returns the port number, address and protocol that the mapping occupies on the node, with
// defaults filled in. Two mappings conflict if Published returns the same value for both.
func (p Port) Published() Port {
	return Port{Host: cmp.Or(p.Host, p.Container), Address: p.Address, Protocol: cmp.Or(p.Protocol, "tcp")}
}

// Limits holds a container's resource limits. Memory is in bytes and CPUs in cores. Zero means unlimited.
type Limits struct {
	Memory int64   `json:"memory,omitempty"`
	CPUs   float64 `json:"cpus,omitempty"`
	PIDs   int64   `json:"pids,omitempty"`
}

// Health is the health check of a container or service. Set exactly one of HTTP, TCP, Exec, Path and Disable.
// Interval, Timeout and Window are in seconds.
type Health struct {
	HTTP     string   `json:"http,omitempty"`   // URL to request
	Status   []int    `json:"status,omitempty"` // healthy HTTP status codes; the default is any 2xx
	TCP      string   `json:"tcp,omitempty"`    // host:port that must accept a connection; a container also fails the check if the connection closes at once
	Exec     []string `json:"exec,omitempty"`   // command to run; exit code 0 means healthy
	Interval int      `json:"interval,omitempty"`
	Window   int      `json:"window,omitempty"`  // seconds that the container or service may take to become healthy
	Timeout  int      `json:"timeout,omitempty"` // timeout of a single check, in seconds
	Path     string   `json:"path,omitempty"`    // for containers: URL path of an HTTP health check that is sent directly to the container
	Port     int      `json:"port,omitempty"`    // container port to request Path from; default is the first published or exposed port
	Disable  bool     `json:"disable,omitempty"` // for containers: ignore the image's HEALTHCHECK
	// RestartAfter is the number of failed checks in a row after which a container is restarted; 0 means never.
	RestartAfter int `json:"restart-after,omitempty"`
}

// Sealed is data encrypted to a single recipient (HPKE, X25519, base mode).
//
// The Info field identifies the secret by mesh, node, key fingerprint, module, name and version. Changing
// Info makes decryption fail, so one secret cannot be substituted for another.
type Sealed struct {
	Recipient string `json:"recipient"` // fingerprint of the sealing key, sha256:<hex>
	Info      string `json:"info"`      // identifies the secret and its version
	Data      []byte `json:"data"`      // the HPKE encapsulated key, followed by the ciphertext
}
