package schema

#Declaration: {
	schema!:     #Version
	node!:       #Name
	epoch!:      #Count
	generation!: #Count
	hash?:       #Digest
	modules!: {[#Name]: #Digest} @key("a module's name")
	resources!: [...#DeclaredResource]
	host!: #HostSection
	devices!: assignments!: [...{[string]: _}]
	instances!: [...{[string]: _}]
	site!: cacheImages!: [...#Text]
	daemon?: {[string]: _}
	signature?: #Base64
	retries?: {[string]: #Count}
	trials?: {[string]: #Trial}
}

#Trial: {
	generation!: #Count
	seconds?:    number
	asksOnly?:   bool
	jobSeconds?: #Count
}

#HostSection: {
	config!: {[string]: _}
	telemetry!: {[string]: _}
	access!: {[string]: _}
}

#DeclaredResource: #Directory | #File | #Archive | #Container | #JobResource | #Service

// The definitions below are shared with module.cue and manifest.cue. A resource id is "<id>" in a module.json or
// manifest, and "<module>/<id>" in a declaration.

#ID: =~"^[a-z][a-z0-9-]{0,62}(/[a-z0-9][a-z0-9._/-]{0,254})?$" @expect("an id of up to 63 lower-case letters, digits and dashes, starting with a letter (MODULE/ID in a declaration)")

#Mode:  =~"^0?[0-7]{3,4}$"                               @expect("an octal mode such as \"0644\"")
#Owner: =~"^[A-Za-z0-9_$][^: ]*(:[A-Za-z0-9_$][^: ]*)?$" @expect("a user, or user:group, by name or number")

// A directory on the node.
#Directory: {
	// The resource's name, unique in the module.
	id!: #ID
	// Selects this type of resource.
	type!: "directory"
	// Resources of this module that must be applied and healthy first.
	after?: [...#ID]
	// The directory to create, with any missing parents.
	path!: #MachinePath
	// The permissions. Default: `0755` for a new directory; an existing one keeps its mode.
	mode?: #Mode
	// The owner, resolved on the node. Default: the host's user for a new directory; an existing one keeps its owner.
	owner?: #Owner
}

#File: {
	id!:   #ID
	type!: "file"
	after?: [...#ID]
	path!:    #MachinePath
	mode?:    #Mode
	owner?:   #Owner
	content?: string
	sealed?:  #Sealed
}

#Archive: {
	id!:   #ID
	type!: "archive"
	after?: [...#ID]
	path!:   #MachinePath
	strip?:  #Count
	source!: =~"^https?://[^ ]+$" @expect("the http or https URL of a blob")
	digest!: #Digest

	"sync-to"?: #MachinePath
}

#Container: {
	id!:   #ID
	type!: "container"
	after?: [...#ID]
	command?: [...string]
	entrypoint?: [...string]
	env?: {[#Variable]: string} @key("the name of an environment variable")
	"env-files"?: [...#MachinePath]
	mounts?: [...#Mount]
	routes?: [...#Route]
	ports?: [...#Port]
	networks?: [...#Text]
	dns?: [...#IP]
	devices?: [...#Text]
	limits?: #Limits
	user?:   string
	capabilities?: [...#LinuxCapability]
	"read-only"?:    bool
	restart?:        #Restart
	"stop-signal"?:  #StopSignal
	"stop-timeout"?: #Count
	health?:         #Health
	labels?: {[=~"."]: string} @key("a label name")
	files?: [...#ContainerFile]
	"env-file-format"?: #EnvFileFormat
	"run-once"?:        bool
	init?:              bool
	"working-dir"?:     #MachinePath
	hostname?:          #Text
	aliases?: [...#Text]
	"extra-hosts"?: [...#ExtraHost]
	tmpfs?: [...#Tmpfs]
	"shm-size"?: #Count
	ulimits?: {[=~"^[a-z]+$"]: #Ulimit} @key("the name of a limit, such as nofile")
	sysctls?: {[=~"."]: string} @key("the name of a kernel parameter")
	"drop-capabilities"?: [...#LinuxCapability]
	groups?: [...#Text]
	"security-options"?: [...#Text]
	privileged?:   bool
	"stdin-open"?: bool
	tty?:          bool
	"expand-command"?: bool
	secrets?: [string]: #Sealed
	image!: #PinnedImage
}

#JobResource: {
	id!:   #ID
	type!: "job"
	after?: [...#ID]
	when?:        #When
	schedule?:    #Text
	"time-zone"?: #Text
	timeout?:     #Count
	command?: [...string]
	entrypoint?: [...string]
	env?: {[#Variable]: string} @key("the name of an environment variable")
	"env-files"?: [...#MachinePath]
	"env-file-format"?: #EnvFileFormat
	files?: [...#ContainerFile]
	mounts?: [...#Mount]
	networks?: [...#Text]
	dns?: [...#IP]
	devices?: [...#Text]
	limits?: #Limits
	user?: string
	groups?: [...#Text]
	capabilities?: [...#LinuxCapability]
	"drop-capabilities"?: [...#LinuxCapability]
	"security-options"?: [...#Text]
	"read-only"?: bool
	"stop-signal"?: #StopSignal
	"stop-timeout"?: #Count
	labels?: {[=~"."]: string} @key("a label name")
	init?: bool
	"working-dir"?: #MachinePath
	"extra-hosts"?: [...#ExtraHost]
	tmpfs?: [...#Tmpfs]
	"shm-size"?: #Count
	ulimits?: {[=~"^[a-z]+$"]: #Ulimit} @key("the name of a limit, such as nofile")
	"expand-command"?: bool
	secrets?: [string]: #Sealed
	image!: #PinnedImage
}

#When: "release" @expect("\"release\", or absent for a scheduled or manual job")

// Sends requests for a host name to a container, or redirects them. Set exactly one of `port` and `redirect`.
#Route: {
	// An exact host name in lower case, such as `shop.example.org`. A request's letter case and port are ignored. It can refer
	// to settings. Default: `MODULE.DOMAIN` for the first container without one and `ID-MODULE.DOMAIN` for the others, where
	// `mesh domain default` sets the domain.
	host?: #Text
	// The port that the container listens on. It need not be published.
	port?: #PortNumber
	// A path prefix. `/api` matches `/api` and `/api/users`, but not `/apis`. The longest match wins. Default: `/`.
	path?: #Text
	// Remove `path` from the request before forwarding or redirecting it. The application gets the prefix in
	// `X-Forwarded-Prefix`.
	"strip-path"?: bool
	// The protocol that the container speaks. `h2c` is HTTP/2 without TLS, as for gRPC. Default: `http`.
	protocol?: "http" | "h2c" @expect("\"http\", or \"h2c\" for gRPC")
	// A URL to redirect to with status 308, such as `https://example.org`. The request's path and query are appended.
	redirect?: #Text
	// Seconds that the container may take to start its response, from the end of the request. The client then gets 504.
	// Default: 300, and no limit for `h2c`.
	"response-timeout"?: int & >=1 & <=86400 @expect("a number of seconds from 1 to 86400")
	// Not for `module.json`: the controller sets it for a route that `mesh route protect` has given a password or condition.
	"password-id"?: #Text
}

// A process that the host runs and supervises directly on the node.
#Service: {
	// The resource's name, unique in the module.
	id!: #ID
	// Selects this type of resource.
	type!: "service"
	// Resources of this module that must be applied and healthy first.
	after?: [...#ID]
	// The program. If it is inside an archive resource, updating the archive restarts the service.
	exec!: #MachinePath
	// The program's arguments.
	args?: [...string]
	// Environment variables. The service gets a standard `PATH`, and inherits nothing from the host.
	env?: {[#Variable]: string} @key("the name of an environment variable")
	// The user on the node to run as. Default: the host's user, normally root.
	user?: string
	// The working directory. Default: `/`.
	directory?: #MachinePath
	// When to restart the process after it exits. Default: `always`.
	restart?: #Restart
	// Resources of this module whose change restarts the service, such as its configuration file.
	"restart-on"?: [...#ID]
	// The signal that stops the process. Default: `SIGTERM`.
	"stop-signal"?: #StopSignal
	// Seconds between the stop signal and `SIGKILL`. Default: 10.
	"stop-timeout"?: #Count
	// The health check: `http`, `tcp` or `exec`. Without one, the process only has to keep running.
	health?: #Health
	// On an update, start the new process first, and stop the old one when the new one is healthy. The program must be able to
	// share or pass on its ports. The old process could answer an `http` or `tcp` check, so use `exec`, whose command finds
	// the new process's ID in `MAINPID`.
	handover?: bool
}

#Variable:        =~"^[A-Za-z_][A-Za-z0-9_.-]*$" @expect("the name of an environment variable")
#StopSignal:      =~"^[A-Z0-9+-]+$" @expect("a signal such as SIGTERM")
#Restart:         "always" | "on-failure" | "no" @expect("one of \"always\", \"on-failure\" and \"no\"")
#LinuxCapability: =~"^(CAP_)?[A-Z][A-Z_]*$"      @expect("a Linux capability such as NET_ADMIN")

// Storage attached to a container. Set exactly one of `source` and `volume`.
#Mount: {
	// A path on the node. It must exist unless `create` is set.
	source?: #MachinePath
	// A volume that belongs to this module on this node. It survives updates, rollbacks and unassignment. A new one takes its
	// content and owner from the image. Another name is another, empty volume.
	volume?: =~"^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$" @expect("a volume name: at most 63 letters, digits, dashes, dots and underscores, starting with a letter or digit")
	// The path in the container.
	target!: #MachinePath
	// Prevent the container from writing to the mount.
	"read-only"?: bool
	// The data may be lost, so this mount does not prevent moving the module to another node.
	disposable?: bool
	// Create a missing `source` as a directory. Mesh never removes it.
	create?: bool
}

#ContainerFile: {
	target!:  #MachinePath
	content?: string
	data?:    #Base64
	mode?:    #Mode
	owner?:   #Owner
}

#EnvFileFormat: "compose"          @expect("\"compose\", or absent for literal values")
#ExtraHost:     =~"^[^: ]+:[^ ]+$" @expect("name:address, such as db:10.0.0.5")
#Tmpfs:         =~"^/"             @expect("an absolute path with optional mount options, such as /run:size=64m")
#LimitValue:    int & >=-1         @expect("0 or more, or -1 for no limit")

// A resource limit of a container's processes.
#Ulimit: {
	// The limit in effect. It must not exceed `hard`.
	soft!: #LimitValue
	// The value up to which a process can raise the limit.
	hard!: #LimitValue
}

// A container port published on the node. A second module that publishes the same port is held back.
#Port: {
	// The port in the container.
	container!: #PortNumber
	// The port on the node, or `${NAME}` for the value of an integer setting. Default: the same as `container`.
	host?: int & >=0 & <=65535 | =~"^[$][{]" @expect("a port from 1 to 65535, or 0 to use the container port")
	// The long form of `"host": "${NAME}"`.
	"host-setting"?: #SettingName
	// The node's IP address to listen on. Default: all addresses.
	address?: string
	// The transport protocol. Default: `tcp`.
	protocol?: "tcp" | "udp" @expect("\"tcp\" or \"udp\"")
	// Accept connections only from nodes and from the addresses of `mesh network allow`. The port of a protected route and one on
	// `${node.private-address}` are always internal. For any other, the node's firewall decides.
	internal?: bool
}

// A container's resource limits. An absent or zero value means no limit. The scheduler reserves `memory` and `cpus` unless
// the placement sets its own amounts.
#Limits: {
	// Memory in bytes.
	memory?: #Count
	// CPU cores, such as 0.5.
	cpus?: number & >=0 @expect("0 or more")
	// The number of processes and threads.
	pids?: #Count
}

#HTTPStatus: int & >=100 & <=599 @expect("an HTTP status code from 100 to 599")

// A check that a new container or service must pass, or the module's update is rolled back. Set one of `path`, `http`,
// `tcp`, `exec` and `disable`. A container can also set only timings; they override those of the image's `HEALTHCHECK`,
// which then supplies the defaults.
#Health: {
	// A URL that the host requests with GET from the node.
	http?: =~"^(https?://|[$][{])" @expect("an http or https URL")
	// An address that must accept a connection from the node, so name the published port. A container must also keep the
	// connection open.
	tcp?: =~":" @expect("host:port")
	// A command that must exit with 0. It runs in the container, or on the node for a service.
	exec?: [...string]
	// The HTTP status codes that count as healthy. Default: 2xx for `http`, and any below 400 for `path`.
	status?: [...#HTTPStatus]
	// The minimum number of seconds between checks after startup. Default: 10.
	interval?: #Count
	// Seconds allowed for becoming healthy. Default: 120, or a `HEALTHCHECK`'s start period + interval × retries if that is
	// longer.
	window?: #Count
	// Seconds allowed for one check. Default: 3.
	timeout?: #Count
	// Containers only: a path that the host requests with GET from the container's own address. On a route's port, the request
	// has that route's `Host` and `X-Forwarded-Proto: https`, so Django's `ALLOWED_HOSTS` and Rails' `force_ssl` need no
	// exception. On other ports the host name is `localhost`.
	path?: =~"^(/|[$][{])" @expect("an HTTP path such as /up")
	// The container port for `path`. Default: the first route's port, the first published port, or else the lowest exposed one.
	port?: #PortNumber
	// Containers only: ignore the image's `HEALTHCHECK`.
	disable?: bool
	// Containers only: restart the container after this many failed checks in a row, `interval` apart, and allow `window`
	// seconds for the start. A restart waits while the node applies a declaration. Default: never.
	"restart-after"?: #Count
}
