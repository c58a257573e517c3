package schema

// The top-level object of a module.json.
#Module: {
	// Path or URL of the JSON Schema, for editors. Mesh ignores it.
	$schema?: string
	// The module's name, unique in the mesh. `artifact` is reserved.
	name!: #RepositoryName
	// A short summary for people. It has no effect on deployment.
	description?: string
	// Services that the module offers to other modules.
	provides?: [...#Provision]
	// Provisions that the module depends on. A string is short for `{"name": …}`.
	requires?: [...(#Name | #Requirement)]
	// Roles, ports and devices that the module needs exclusively on its node. A string is short for `{"role": …}`.
	claims?: [...(#Name | #Claim)]
	// Capabilities that the node must report, such as `container-runtime` or `tunnel`. The module is held back on a node that
	// lacks one.
	capabilities?: [...#Capability]
	// Parameters that each assignment can set. Resources use them as `${NAME}`.
	settings?: {[#SettingName]: #Setting} @key("a setting name of up to 63 lower-case letters, digits, dashes and underscores, starting with a letter")
	// The images, bundles and archives to build or copy into the mesh's registry.
	artifacts?: [#RepositoryName]: #Artifact
	// The directories, files, archives, containers, jobs, VMs and services to create on each assigned node.
	resources?: [...#ModuleResource]
	// For a provision in `requires`, the file that receives its credential: JSON with `url`, `host`, `port`, `user`,
	// `password` and `database`, or only `host` and `port` if the provider grants no credentials.
	secrets?: [#Name]: #MachinePath
	// Secrets that belong to the module, by default with a separate value on each node. A string is short for `{"path": …}`.
	"own-secrets"?: [#Name]: #MachinePath | #OwnSecret
	// Paths outside the module's directory that its builds read, from the repository's root. A change in one makes the module
	// behind.
	inputs?: [...#Input]
	// Gives builds the config's variables with a public prefix, such as `VITE_`, even if the list is empty. The listed variables
	// are private, and reach a build as build secrets. Default: builds get no config.
	"build-variables"?: [...#BuildVariable]
	// A Procfile that supplies the commands of containers and jobs at every commit.
	procfile?: #Procfile
	// When a release first saves the module's data. `"migrations"` saves it only before a release job or a new outside image.
	// `"required"` saves all of it before each new build, at any size, or stops the release. Default: before each new build,
	// with only the databases of a large volume.
	"restore-points"?: #RestorePoints
	// Seconds for which a release's first replica must serve and stay ready before the others follow. `0` also skips the
	// comparison with the old version. Default: the controller's setting `soak`, which is 10 seconds.
	soak?: #Soak
	// A Docker Compose project whose services are added to `artifacts` and `resources` at every commit.
	compose?: #Compose
	// Systems to install on physical machines, with `mesh machine install --profile MODULE/NAME`.
	profiles?: {[#Name]: #Profile} @key("a profile name of up to 63 lower-case letters, digits and dashes, starting with a letter")
}

// A disk image and its configuration, for a physical machine.
#Profile: {
	// An image or upstream artifact with one raw or qcow2 file in `/disk`. The system must have cloud-init.
	artifact!: #RepositoryName
	// A file of cloud-init user data, at most 64 KiB, copied without substitutions.
	"cloud-init"?: #SourcePath
	// Labels of the node that the machine becomes.
	labels?: {[=~"."]: string} @key("a label name")
	// The steps that plugins run, in this order, before the disk is erased and again after the machine has joined.
	steps?: [...#Text]
}

// A Docker Compose project in the module's directory.
#Compose: {
	// The Compose files, merged in order. No override file is added.
	files!: [...#SourcePath]
	// The routes of each service, in place of those that its labels, `x-ports` or Coolify variables specify. A routed port is
	// not published.
	routes?: [string]: [...#Route]
	// The service that gets the host name `MODULE.DOMAIN`. Default: the routed service that looks most like the front end.
	primary?: #Text
	// Values of the variables that decide what is built, such as image tags, ports and `COMPOSE_PROFILES`. They override a
	// committed `.env`. They are not secret.
	variables?: {[#Variable]: string} @key("the name of a variable")
	// Environment variables for every service that is not a database, which also fill `${NAME}` at run time. They may contain
	// references, such as `${provision.postgresql.url}`. Neither the Compose file nor the config overrides them.
	env?: {[#Variable]: string} @key("the name of a variable")
	// What a snapshot's files under each writable mount are, by path in the project: `source`, which each deploy updates, or
	// `data`, which only the first deploy copies. In a git checkout, untracked files are always data.
	mounts?: [string]: #MountContent
	// When the services' images follow their tags, as for an upstream artifact. A service overrides it with `x-mesh-update`.
	update?: #UpdatePolicy
	// `mesh launch` sets it. It does not change what the project expands to.
	strict?: bool
}

#UpdatePolicy: "automatic" | "on-request" | "on-request-with-data" @expect("one of automatic, on-request and on-request-with-data")

#MountContent: "source" | "data" @expect("\"source\" or \"data\"")

#Input:        =~"^[^/\\\\]" & !~"\\\\" & !~"(^|/)[.][.](/|$)" @expect("a path relative to the repository root, without \"..\"")
#BuildSecret:  =~"^[A-Za-z0-9_][A-Za-z0-9_.-]{0,62}$"          @expect("the name of a build secret: at most 63 letters, digits, dashes, dots and underscores")

#BuildVariable: =~"^[A-Za-z_][A-Za-z0-9_]{0,127}$" @expect("the name of an environment variable")

#BuildNetwork: "default" | "none"                              @expect("\"default\" or \"none\"")

// A service that a module offers to other modules, its consumers.
#Provision: {
	// The name that consumers list in `requires`.
	name!: #Name
	// Which consumers can use it: those on the same node, or those anywhere in the mesh.
	scope!: "node" | "mesh" @expect("\"node\" (for the same node) or \"mesh\" (for every node)")
	// The port that consumers connect to. Setting it neither publishes nor claims the port.
	port?: #PortNumber
	// The address that consumers connect to. Default: the address of the provider's node.
	host?: #IP
	// A directory on the provider's node. For each consumer, Mesh writes `CONSUMER.NODE.json` there with `consumer`, `node`,
	// `provision`, `user`, `password` and `database`. The provider must create that account, and disable it when the file
	// disappears. Without `grants`, consumers get an address but no credential. A provider with scope `mesh` that also
	// declares the subdirectory `receipts` gets shared grants, which give all replicas of a consumer one database.
	grants?: #MachinePath
}

// A dependency on a provision. If no provider is assigned and exactly one known module provides it, Mesh adds that module
// to the node. `mesh assign --bind` chooses between several providers.
#Requirement: {
	// The provision's name.
	name!: #Name
	// Deploy the module even without a provider, and never add one automatically. The provision's substitutions are then
	// empty.
	optional?: bool
	// For `postgresql`: extensions to install in the module's database before it starts. The provider must allow each one.
	extensions?: [...#Extension]
	// For `postgresql` and `mysql`: up to 8 extra databases, such as `queue` for `${provision.postgresql.queue.url}`. They share the
	// main database's login, and are backed up, moved and deleted with it.
	databases?: [...#ExtraDatabase]
	// For `redis`: the value of `notify-keyspace-events`, such as `Egx`.
	"keyspace-events"?: #KeyspaceEvents
}

#ExtraDatabase: =~"^[a-z][a-z0-9_]{0,19}$" @expect("a name of up to 20 lower-case letters, digits and underscores, starting with a letter")

#KeyspaceEvents: =~"^[KEAg$lshzxetdmn]{1,15}$" @expect("flags of Redis's notify-keyspace-events, such as Egx")

#Extension: =~"^[a-z][a-z0-9_-]{0,62}$" @expect("the name of a PostgreSQL extension, such as vector or pg_trgm")

#Claim: #RoleClaim | #PortClaim | #DeviceClaim

// Claims a role. A second module that claims it on the same node is held back.
#RoleClaim: {
	// A name that the competing modules agree on, such as `database-server`.
	role!: #Name
}

// Claims a port of the node. A second module that claims it on the same node is held back.
#PortClaim: {
	// The port number. Claiming a port does not publish it.
	port!: #PortNumber
}

// Reserves devices of the node exclusively, and passes them to every container of the module. The module can only be
// placed on or assigned to a node with enough free devices.
#DeviceClaim: {
	// The device class: `gpu`, `nvidia`, `mig`, `kvm`, `tun`, `fuse`, `serial`, `video`, or a class from the node's
	// `/etc/mesh/devices.json`.
	device!: #Name
	// The number of devices. Default: 1.
	count?: int & >=1 @expect("1 or more")
	// The links that the devices must have. For example, `nvlink-all` requires an `nvlink` between every pair.
	topology?: #Name
}

// A parameter that `mesh assign --set NAME=VALUE` sets. Values are stored in plain text, so use a secret for passwords.
#Setting: {
	// The type that values must have.
	type!: "string" | "integer" | "number" | "boolean" @expect("one of string, integer, number and boolean")
	// An explanation for operators.
	description?: string
	// The value if the assignment sets none. Without a default, a module that uses the setting is held back until it is set.
	default?: string | number | bool @expect("a value of the setting's type")
	// The lowest allowed value of an integer or number.
	minimum?: number
	// The highest allowed value of an integer or number.
	maximum?: number
	// The allowed values of a string.
	enum?: [...string]
}

#Artifact: #Image | #Bundle | #ArchiveArtifact | #UpstreamArtifact

// A container image that BuildKit builds from a Dockerfile.
#Image: {
	// Selects this kind of artifact.
	kind!: "image"
	// The Dockerfile.
	dockerfile!: #SourcePath
	// The build context. `.dockerignore` applies. Default: the Dockerfile's directory.
	context?: #SourcePath
	// When the Dockerfile's base images follow their tags, as for an upstream artifact. Default: `automatic`.
	update?: #UpdatePolicy
	// Values for the Dockerfile's `ARG` instructions.
	args?: [string]: string
	// The stage to build. Default: the last.
	target?: #Text
	// The platforms to build for. Default: those of the nodes that the module is assigned to.
	platforms?: [...#Platform]
	// Build secrets that steps can use with `RUN --mount=type=secret`. Grant them with `mesh repo secret set`.
	secrets?: [...#BuildSecret]
	// `none` runs all steps offline. By default, steps have outbound access if the builder's `network` setting is on.
	network?: #BuildNetwork
}

// A Go, Node, Python or Rust project or a static site, built without a Dockerfile. A container runs it on a base image; an
// archive resource unpacks it without one.
#Bundle: {
	// Selects this kind of artifact.
	kind!: "bundle"
	// The project's directory; `.` is the module's directory.
	path!: #SourcePath
	// The project's language. Default: detected from `go.mod`, `package.json`, `pyproject.toml` or `Cargo.toml`, or else from
	// `go.work` or `requirements.txt`. `static` serves the files on port 8080, after running the `build` script of any `package.json`.
	language?: "go" | "node" | "rust" | "python" | "static" @expect("one of go, node, rust, python and static")
	// Static: the directory that the `build` script writes, relative to `path`. Default: detected, such as `dist` or `out`.
	output?: #InnerPath
	// Static: the page for paths that match no file, such as `index.html` for a single-page application. Default: status 404.
	fallback?: #InnerPath
	// Go: the main package, such as `./cmd/shop`. Rust, Node and static: a workspace member's directory. Default: `.`.
	package?: #InnerPath
	// Build with the language version that the project declares, as in `.nvmrc`, and prefer this one if it declares none or a
	// range. Default: the builder's toolchain. If the project declares another version, Go and Rust use that,
	// and a Node or Python build fails.
	"default-version"?: =~"^[0-9]{1,4}([.][0-9]{1,4}){0,2}$" @expect("a version such as 24 or 3.13")
	// Node: leave the commands that migrate a database, such as `prisma migrate deploy`, out of the `build` script. With
	// `procfile`, the job `release` runs them.
	"skip-migration"?: bool
	// Node and static: variables for the `build` script. They are not secret.
	args?: {[=~"^[A-Za-z_][A-Za-z0-9_]*$"]: string} @key("the name of an environment variable")
	// The upstream artifact to use as the base image, or `scratch` for an empty one. Default: a minimal image without a shell
	// for Go and Rust, and the toolchain image for Node and Python.
	base?: #RepositoryName
	// The image's start command. Default: detected from the project.
	entrypoint?: [...#Text]
	// Go: enable cgo. The program is linked statically, so the toolchain image needs a C compiler and static libraries.
	cgo?: bool
	// Files, directories or glob patterns, relative to `path`, to ship with a Go or Rust program. They keep their relative
	// paths, and the working directory is `/`.
	files?: [...#InnerPath]
	// Build secrets for fetching private packages. `netrc` and `npmrc` become those files; any other becomes a variable, such
	// as `NPM_TOKEN` for `npm-token`.
	secrets?: [...#BuildSecret]
	// `none` downloads only packages that are locked by hash, and runs project code offline. By default, the builder's
	// `network` setting applies.
	network?: #BuildNetwork
}

// A directory of the repository, packed as committed.
#ArchiveArtifact: {
	// Selects this kind of artifact.
	kind!: "archive"
	// The directory; `.` is the module's directory.
	path!: #SourcePath
}

// An existing image, copied into the mesh's registry and pinned by digest.
#UpstreamArtifact: {
	// Selects this kind of artifact.
	kind!: "upstream"
	// The image to copy.
	reference!: #Upstream
	// When the image follows its tag. With `automatic`, the module becomes behind when the tag moves. With
	// `on-request`, the deployed image stays until you edit `reference` or pass `--update-images`. `on-request-with-data`, the
	// default, means `on-request` if a container of the image has a writable mount or a `VOLUME`.
	update?: #UpdatePolicy
	// The platforms to copy from a multi-platform image. Default: those of the mesh's nodes.
	platforms?: [...#Platform]
}

// A secret of the module. By default, Mesh generates 32 random bytes, encoded as URL-safe base64.
#OwnSecret: {
	// A file on the node to write the value to. Without it, the value is available only as `${secret.NAME}`.
	path?: #MachinePath
	// The file's owner. Requires `path`. By default, the users of the module's containers that mount the file can read it.
	// Several users need a file system with POSIX ACLs. Set `owner` or `mode` if the image starts as root and reads the file
	// after switching users.
	owner?: #Owner
	// The file's permissions. Requires `path`. Default: `0400`.
	mode?: #Mode
	// Do not generate a value. The module is held back until an operator supplies one with `mesh secret give`.
	given?: bool
	// Use one value on all nodes, as for a cookie key. The controller stores it encrypted and can read it. Cannot be combined
	// with `key-pair`. When an existing secret becomes shared, a generated one keeps its deployed value, and a given one keeps its
	// per-node values until you give it again.
	shared?: bool
	// Generate a key pair. The secret is the base64 private key, and `${module.nodes}` lists the public keys. Cannot be
	// combined with `given`.
	"key-pair"?: "x25519" @expect("x25519, the only supported key type")
	// The form of a generated `shared` secret: `alphanumeric:N`, `letters:N` or `hex:N` for N characters, or `base64:N` for N
	// bytes. N is 16, 32, 64 or 128. A change takes effect at the next rotation.
	format?: =~"^(alphanumeric|letters|hex|base64):(16|32|64|128)$" @expect("alphanumeric:N, letters:N, hex:N or base64:N, where N is 16, 32, 64 or 128")
}

#ModuleResource: #Directory | #ModuleFile | #ModuleArchive | #ModuleContainer | #ModuleJob | #ModuleVM | #Service

// A text file on the node, replaced atomically. Containers must mount its directory rather than the file, and are not
// restarted when it changes.
#ModuleFile: {
	// The resource's name, unique in the module.
	id!: #ID
	// Selects this type of resource.
	type!: "file"
	// Resources of this module that must be applied and healthy first.
	after?: [...#ID]
	// The file to write.
	path!: #MachinePath
	// The permissions. Default: `0644`.
	mode?: #Mode
	// The owner, resolved on the node. Default: the host's user, normally root.
	owner?: #Owner
	// The file's text.
	content!: string
}

// An artifact unpacked on the node.
#ModuleArchive: {
	// The resource's name, unique in the module.
	id!: #ID
	// Selects this type of resource.
	type!: "archive"
	// Resources of this module that must be applied and healthy first.
	after?: [...#ID]
	// Where the files appear. It is a symbolic link, which an update switches atomically.
	path!: #MachinePath
	// The number of leading path components to remove from each file name. Default: 0.
	strip?: #Count
	// The archive or bundle artifact to unpack.
	artifact!: #RepositoryName
	// A persistent directory that also receives the files, and that containers may write to. As with `git pull`, an update
	// adds, changes or removes only the files that changed in the archive, and a rollback reverses that. Files that a
	// container created or changed, or that were there before, are kept. If a file changed in both places, the push fails and
	// names it: move the node's copy away, or commit it. Databases and a snapshot's data are copied only once.
	"sync-to"?: #MachinePath
}

// A container, run by the node's Docker or Podman.
#ModuleContainer: {
	// The resource's name, unique in the module.
	id!: #ID
	// Selects this type of resource.
	type!: "container"
	// The image, bundle or upstream artifact to run.
	artifact!: #RepositoryName
	// Resources of this module that must be applied and healthy first.
	after?: [...#ID]
	// Replaces the image's `CMD`.
	command?: [...string]
	// Replaces the image's `ENTRYPOINT`.
	entrypoint?: [...string]
	// Environment variables. Values can refer to secrets.
	env?: {[#Variable]: string} @key("the name of an environment variable")
	// Files on the node with `NAME=value` lines. Later files override earlier ones, and `env` overrides them all. Changing one
	// replaces the container.
	"env-files"?: [...#MachinePath]
	// Volumes and node paths to mount.
	mounts?: [...#Mount]
	// Host names and paths that the ingress serves over HTTPS and forwards to the container.
	routes?: [...#Route]
	// Ports to publish on the node.
	ports?: [...#Port]
	// Networks to join, created on demand. Containers on the same network and node reach each other by `id`. `host` is the
	// node's own network. A name that ends in `:internal` has no route to other machines. Default: the engine's bridge.
	networks?: [...#Text]
	// IP addresses of name servers to try before the node's own.
	dns?: [...#Text]
	// Devices to pass in, as `NODE-PATH` or `NODE-PATH:CONTAINER-PATH`. Unlike claimed devices, they are not reserved.
	devices?: [...#Text]
	// Memory, CPU and process limits. Default: none.
	limits?: #Limits
	// The user to run as: `user` or `user:group`, by number or by a name in the image. Default: the image's `USER`.
	user?: string
	// Linux capabilities to add.
	capabilities?: [...#LinuxCapability]
	// Make the root file system read-only.
	"read-only"?: bool
	// When to restart the container after it exits. Default: `always`.
	restart?: #Restart
	// The signal that stops the container. Default: the image's `STOPSIGNAL`, or else `SIGTERM`.
	"stop-signal"?: #StopSignal
	// Seconds between the stop signal and `SIGKILL`. Default: 10.
	"stop-timeout"?: #Count
	// The health check. Default: the image's `HEALTHCHECK`, if it has one. Changing it does not replace the container. The
	// image's check never rolls back a container whose definition and mounted archives are unchanged. A container with
	// `routes` must also accept connections on their ports, even with `disable`.
	health?: #Health
	// Labels to set on the container.
	labels?: {[=~"."]: string} @key("a label name")
	// Files to mount in the container. Changing one replaces the container, and a rollback restores both.
	files?: [...#ModuleContainerFile]
	// Parse `env-files` with Compose's quotes, comments and interpolation. By default, values are literal.
	"env-file-format"?: #EnvFileFormat
	// Run to completion, as for a database migration. Resources that list it in `after` wait until it exits with 0; any other
	// exit code fails the update. `restart` must be absent or `no`.
	"run-once"?: bool
	// Run an init process that reaps orphaned processes. Podman needs the `catatonit` package.
	init?: bool
	// The working directory. Default: the image's `WORKDIR`.
	"working-dir"?: #MachinePath
	// The container's host name. Default: chosen by the engine.
	hostname?: #Text
	// Additional DNS names on the container's named `networks`. The module's name is one too, unless a container claims it.
	aliases?: [...#Text]
	// Entries for `/etc/hosts`. The address `host-gateway` means the node.
	"extra-hosts"?: [...#ExtraHost]
	// In-memory file systems to mount.
	tmpfs?: [...#Tmpfs]
	// The size of `/dev/shm` in bytes. Default: the engine's.
	"shm-size"?: #Count
	// Process resource limits by name, such as `nofile`.
	ulimits?: {[=~"^[a-z]+$"]: #Ulimit} @key("the name of a limit, such as nofile")
	// Kernel parameters to set in the container, such as `net.core.somaxconn`.
	sysctls?: {[=~"."]: string} @key("the name of a kernel parameter")
	// Linux capabilities to remove, or `ALL`.
	"drop-capabilities"?: [...#LinuxCapability]
	// Supplementary groups of the container's user.
	groups?: [...#Text]
	// The engine's security options, such as `no-new-privileges`.
	"security-options"?: [...#Text]
	// Grant all capabilities and devices. This is equivalent to root on the node.
	privileged?: bool
	// Keep standard input open.
	"stdin-open"?: bool
	// Allocate a terminal.
	tty?: bool
}

// A container that runs to completion on one node: once per release, on a schedule, or with `mesh run MODULE/JOB`. It has
// no ports and no network alias, and an image's `VOLUME` is discarded after each run.
#ModuleJob: {
	// The resource's name, unique in the module.
	id!: #ID
	// Selects this type of resource.
	type!: "job"
	// The image, bundle or upstream artifact to run.
	artifact!: #RepositoryName
	// Release jobs of this module that must run before this one.
	after?: [...#ID]
	// `release` runs the job once per release, before any replica changes. If it fails, the release stops.
	when?: #When
	// A cron expression, `MINUTE HOUR DAY MONTH WEEKDAY`, with lists, ranges, steps and names; or `@hourly`, `@daily`,
	// `@weekly`, `@monthly` or `@yearly`. If both the day and the weekday are restricted, either one matches. It can refer to
	// a setting, which should be the same on all replicas; an empty value turns the schedule off. Cannot be combined with
	// `when`.
	schedule?: #Text
	// The IANA time zone of `schedule`, such as `Europe/Paris`, or a setting. If clocks go forward over a run's time, it
	// starts at the change; if they go back, only the first time. A schedule that matches every hour keeps its rhythm.
	// Default: `UTC`.
	"time-zone"?: #Text
	// Seconds after which a run is stopped and fails, at most 7 days. Default: 3600.
	timeout?: #Count
	// Replaces the image's `CMD`.
	command?: [...string]
	// Replaces the image's `ENTRYPOINT`. A bundle's entrypoint is its start command, so set this to run another program.
	entrypoint?: [...string]
	// Environment variables. Values can refer to secrets.
	env?: {[#Variable]: string} @key("the name of an environment variable")
	// Files on the node with `NAME=value` lines. Later files override earlier ones, and `env` overrides them all.
	"env-files"?: [...#MachinePath]
	// Parse `env-files` with Compose's quotes, comments and interpolation. By default, values are literal.
	"env-file-format"?: #EnvFileFormat
	// Files to mount in the container.
	files?: [...#ModuleContainerFile]
	// Volumes and node paths to mount.
	mounts?: [...#Mount]
	// Networks to join, created on demand. Containers on the same network and node reach each other by `id`. `host` is the
	// node's own network. A name that ends in `:internal` has no route to other machines. Default: the engine's bridge.
	networks?: [...#Text]
	// IP addresses of name servers to try before the node's own.
	dns?: [...#Text]
	// Devices to pass in, as `NODE-PATH` or `NODE-PATH:CONTAINER-PATH`. Unlike claimed devices, they are not reserved.
	devices?: [...#Text]
	// Memory, CPU and process limits. Default: none.
	limits?: #Limits
	// The user to run as: `user` or `user:group`, by number or by a name in the image. Default: the image's `USER`.
	user?: string
	// Supplementary groups of the container's user.
	groups?: [...#Text]
	// Linux capabilities to add.
	capabilities?: [...#LinuxCapability]
	// Linux capabilities to remove, or `ALL`.
	"drop-capabilities"?: [...#LinuxCapability]
	// The engine's security options, such as `no-new-privileges`.
	"security-options"?: [...#Text]
	// Make the root file system read-only.
	"read-only"?: bool
	// The signal that stops the container. Default: the image's `STOPSIGNAL`, or else `SIGTERM`.
	"stop-signal"?: #StopSignal
	// Seconds between the stop signal and `SIGKILL`. Default: 10.
	"stop-timeout"?: #Count
	// Labels to set on the container.
	labels?: {[=~"."]: string} @key("a label name")
	// Run an init process that reaps orphaned processes. Podman needs the `catatonit` package.
	init?: bool
	// The working directory. Default: the image's `WORKDIR`.
	"working-dir"?: #MachinePath
	// Entries for `/etc/hosts`. The address `host-gateway` means the node.
	"extra-hosts"?: [...#ExtraHost]
	// In-memory file systems to mount.
	tmpfs?: [...#Tmpfs]
	// The size of `/dev/shm` in bytes. Default: the engine's.
	"shm-size"?: #Count
	// Process resource limits by name, such as `nofile`.
	ulimits?: {[=~"^[a-z]+$"]: #Ulimit} @key("the name of a limit, such as nofile")
}

// A virtual machine, which QEMU runs in an unprivileged container on an amd64 node.
#ModuleVM: {
	// The resource's name, unique in the module. Another name is another VM, with a new disk.
	id!: #ID
	// Selects this type of resource.
	type!: "vm"
	// An image or upstream artifact with one raw or qcow2 file in `/disk`.
	artifact!: #RepositoryName
	// Resources of this module that must be applied and healthy first.
	after?: [...#ID]
	// The number of virtual processors, at most as many as the node has. Default: 1.
	cpus?: int & >=1 & <=255 @expect("a number from 1 to 255")
	// The guest's memory in bytes. QEMU needs about 384 MiB more. Default: 1 GiB.
	memory?: int & >=67108864 & <=17592186044416 @expect("a number of bytes from 67108864 (64 MiB) to 16 TiB, such as 2147483648 for 2 GiB")
	// The disk's size in bytes. A disk can grow, but not shrink. Default: the image's size.
	disk?: int & >=1048576 & <=1125899906842624 @expect("a number of bytes from 1048576 (1 MiB) to 1 PiB, such as 21474836480 for 20 GiB")
	// A file of cloud-init user data, at most 64 KiB. It can refer to settings and secrets; write `$${` for a literal `${`.
	"cloud-init"?: #SourcePath
	// `persistent` copies the image to a volume once, and a new image does not replace it. `reset` discards all changes at each
	// start. Default: `persistent`.
	root?: "persistent" | "reset" @expect("\"persistent\" or \"reset\"")
	// The firmware that boots the disk. Default: `bios`.
	firmware?: "bios" | "uefi" @expect("\"bios\" or \"uefi\"")
	// Use software emulation, which is many times slower. Otherwise the node needs the capability `kvm`.
	emulate?: bool
	// Makes the VM a template for `mesh sandbox create`. It then does not run as a replica.
	sandbox?: #Sandbox
	// For a template: `outbound` lets sandboxes open connections. By default they have no network.
	network?: "outbound" @expect("\"outbound\", or absent for no network")
	// Ports of the guest to publish on the node.
	ports?: [...#Port]
	// Host names and paths that the ingress serves over HTTPS and forwards to the guest.
	routes?: [...#Route]
	// The health check, without `exec` or `tcp`. Default: the guest's SSH server and the ports of its routes must respond. The defaults of
	// `window` and `timeout` are 300 and 15.
	health?: #Health
	// Seconds that the guest has to shut down before its power is cut. Default: 60.
	"stop-timeout"?: #Count
}

// The settings of a sandbox's template.
#Sandbox: {
	// The number of booted sandboxes to keep ready in the mesh. Each reserves its CPUs and memory. Default: 0.
	warm?: int & >=0 & <=100 @expect("a number from 0 to 100")
}

// A file that is part of a container's definition. Set exactly one of `source` and `content`. It is a bind mount, so the
// container cannot rename or delete it. It is read-only if the container is, or if `mode` has no write bit. Otherwise,
// writes last until the container is replaced.
#ModuleContainerFile: {
	// The path in the container.
	target!: #MachinePath
	// A file in the repository, at most 512 KiB, copied without substitutions.
	source?: #SourcePath
	// The file's text. It can refer to secrets.
	content?: string
	// The permissions. Default: `0644`, or `0400` if the content refers to a secret.
	mode?: #Mode
	// The owner, resolved in the image. Default: root if everyone may read the file, otherwise the container's user.
	owner?: #Owner
}

// Each line of a Procfile gives its command to the container or job of the same name. If there is none, it adds one with the
// variables, files, volumes, limits and permissions of the container `server`. Any other container or job of the same artifact
// inherits the variables of `server` that its own `env` lacks.
#Procfile: {
	// The file's path. It need not exist.
	file!: #InnerPath
	// The process that the container `server` runs. Default: `web`.
	main?: string
	// A shell command that runs before each process except `release`.
	before?: string
	// The processes whose commands do not come from the file.
	skip?: [...string]
}

#Soak: int & >=0 & <=86400 @expect("a number of seconds from 0 to 86400")

#RestorePoints: "migrations" | "required" @expect("\"migrations\" or \"required\"")
