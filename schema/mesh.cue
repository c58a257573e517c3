package schema

// The top-level object of a mesh.json. An absent list leaves that part of the mesh unchanged. Entries missing from a list
// are removed only by `mesh apply --prune`, and only if the same file has stated them before.
#Mesh: {
	// The format version.
	schema!: #Version
	// The Git repositories to watch.
	repositories?: [...#MeshRepository]
	// The labels of nodes. Listing or omitting a node neither adds nor removes it.
	nodes?: [...#MeshNode]
	// Modules on nodes that you choose. Dependencies that Mesh adds need no entry. To list one, assign it first. Modules of
	// previews are neither exported nor pruned, unless the file names them.
	assignments?: [...#MeshAssignment]
	// Modules on nodes that the scheduler chooses.
	placements?: [...#MeshPlacement]
	// Modules that `mesh build --behind` skips.
	suspended?: [...#Name]
	// Environments and preview rules of the watched repositories.
	environments?: [...#MeshEnvironment]
	// Pools of nodes. Pruning archives a pool. `default` is never pruned, and is exported only if it was changed.
	pools?: [...#MeshPool]
	// Limits on the reservations of tenants.
	quotas?: [...#MeshQuota]
	// Modules that use another module's database.
	shares?: [...#MeshShare]
	// Host names that several modules may route.
	"shared-hosts"?: [...#MeshSharedHost]
	// The domain of default host names, such as `apps.example.org`. Without this field, it is left as it is.
	"default-domain"?: #Text
	// Host names that modules get in addition to those of their routes.
	domains?: [...#MeshDomain]
	// Modules that stay assigned but run nothing, as after `mesh stop`.
	stopped?: [...#Name]
	// Containers that run several times on each node, or not at all. Pruning returns one to the number that its module declares.
	counts?: [...#MeshCount]
	// The CA to order certificates from. `{}` turns ordering off.
	acme?: #MeshACME
	// Environment variables of modules. This list and those below need the permissions of their own commands.
	config?: [...#MeshConfig]
	// How the SOPS env files that other entries name are read. Without an entry, a value for which the formats differ is refused.
	"env-files"?: [...#MeshEnvFile]
	// Values for the secrets that modules declare with `"given": true`. They are never pruned.
	secrets?: [...#MeshSecret]
	// Passwords that routes require.
	passwords?: [...#MeshPassword]
	// Client addresses to which routes are limited.
	"allowed-addresses"?: [...#MeshAddressList]
	// Modules that the ingress asks about each request for other modules' routes.
	"forward-auth"?: [...#MeshForwardAuth]
	// What releases do with the files that containers write outside volumes. These rules are never pruned.
	paths?: [...#MeshPath]
	// Access to their nodes that Compose modules have been granted.
	grants?: [...#MeshGrant]
	// Keys that must have signed external images.
	trust?: [...#MeshTrust]
	// Mirrors of external registries.
	mirrors?: [...#MeshMirror]
	// Receivers of events and alerts.
	webhooks?: [...#MeshWebhook]
	// Nodes with SSH access, as after `mesh node ssh-access`.
	"ssh-access"?: [...#Name]
	// Custom roles.
	roles?: [...#MeshRole]
	// Operators and their roles, except the installer's operator and those who sign in with OIDC.
	operators?: [...#MeshOperator]
	// Roles of the identity provider's groups.
	groups?: [...#MeshGroup]
	// The schedule and retention of backups. The target is not part of the file.
	backup?: #MeshBackup
}

// A watched repository, as added by `mesh repo add`.
#MeshRepository: {
	// The Git URL. It must not contain a credential; use `mesh repo credential`.
	url!: #Text
	// The branch or tag to follow, or a pattern such as `v1.*` for the highest matching release tag. Default: the remote's `HEAD`.
	ref?: string
	// What to do with new commits, as set by `mesh repo auto`. Default: `off`.
	auto?: #Auto
	// Stop polling the repository, and skip its modules in `mesh build --behind`.
	suspended?: bool
}

// A node and its labels.
#MeshNode: {
	// The name of a node that has joined.
	name!: #Name
	// Labels that placements and pools select nodes by.
	labels?: {[=~"."]: #Text} @key("a label name")
}

// A module on one node, as assigned by `mesh assign`.
#MeshAssignment: {
	// The module's name.
	module!: #Name
	// The name of a node that has joined.
	node!: #Name
	// Values for the module's settings, written as strings whatever their type. A setting that is left out returns to its
	// default.
	settings?: {[#SettingName]: string} @key("a setting name of up to 63 lower-case letters, digits, dashes and underscores, starting with a letter")
	// The provider to use for each required provision. Default: chosen by Mesh.
	bindings?: [#Name]: #Provider
	// The digest of the manifest to pin the module to. Default: follow the newest build.
	at?: #Digest
}

// Replicas of a module, as placed by `mesh place`. A module has at most one placement in each pool.
#MeshPlacement: {
	// The module's name.
	module!: #Name
	// The pool of nodes to choose from. Default: `default`.
	pool?: #Name
	// The tenant that owns the replicas, and whose quota they use. It cannot be changed later. Default: none.
	tenant?: #Text
	// A project of the tenant, for use by scheduler plugins.
	project?: #Text
	// The number of nodes to run the module on. A node runs at most one replica.
	replicas!: int & >=1 @expect("1 or more")
	// A node label, such as `zone`. Each replica goes to the label value that has the fewest replicas.
	spread?: #Text
	// Labels that a node must have, with exactly these values.
	where?: {[=~"."]: string} @key("a label name")
	// Nodes that must not be chosen.
	exclude?: [...#Name]
	// Capabilities that a node must report, in addition to those in module.json.
	capabilities?: [...#Capability]
	// CPU cores to reserve for each replica. Default: the sum of the containers' limits, counting 0.05 for a container without
	// one.
	cpus?: number & >=0 @expect("0 or more")
	// Bytes of memory to reserve for each replica. Default: the sum of the containers' limits, counting 64 MiB for a container
	// without one.
	memory?: #Count
	// Bytes of disk to reserve for each replica. Default: 0.
	disk?: #Count
	// Devices to reserve for each replica.
	devices?: [...#MeshDevice]
	// Reserve an otherwise unused node exclusively for each replica.
	"whole-node"?: bool
	// Higher priorities are placed first, and can preempt `spot` replicas. Default: 0.
	priority?: int
	// Allow preemption by a higher priority that fits nowhere else. Stateful modules are never preempted.
	spot?: bool
	// When the placement starts. Default: now.
	from?: #Time
	// When the placement ends. After that it is treated as absent, and the next push removes the module. Default: never.
	to?: #Time
	// Values for the module's settings, written as strings whatever their type. A setting that is left out returns to its
	// default.
	settings?: {[#SettingName]: string} @key("a setting name of up to 63 lower-case letters, digits, dashes and underscores, starting with a letter")
	// The provider to use for each required provision. Default: chosen by Mesh.
	bindings?: [#Name]: #Provider
	// The digest of the manifest to pin the module to. Default: follow the newest build.
	at?: #Digest
	// Replace a lost stateless replica with the deployed release, without a push.
	heal?: bool
	// Replicas that differ from the others, by node, as after `mesh assign MODULE --node NODE`. An entry does not attract a
	// replica, and has no effect while its node has none. `{}` makes all replicas equal. Without the field, the placement is
	// compared with its oldest replica; if they match, the other replicas keep their differences.
	overrides?: [#Name]: #MeshOverride
}

// The configuration of one replica. It replaces the placement's `settings`, `bindings` and `at`, and inherits none of them.
#MeshOverride: {
	// Values for the module's settings, written as strings.
	settings?: {[#SettingName]: string} @key("a setting name of up to 63 lower-case letters, digits, dashes and underscores, starting with a letter")
	// The provider to use for each required provision. Default: chosen by Mesh.
	bindings?: [#Name]: #Provider
	// The digest of the manifest to pin the replica to. Default: follow the newest build.
	at?: #Digest
}

// A request for devices on one node.
#MeshDevice: {
	// The device class, such as `gpu`.
	class!: #Text
	// The number of devices.
	count!: int & >=1 @expect("1 or more")
	// Attributes that each device must have, such as `{"model": "a100"}`.
	where?: {[=~"."]: string} @key("an attribute name")
	// A link type, such as `nvlink`, that must connect every pair of the devices.
	linked?: #Text
	// The sharing mode that the devices must have in the node's `/etc/mesh/devices.json`. Default: devices that are not
	// shared.
	sharing?: #Text
}

// An environment, as added by `mesh repo add --env` or `--previews`.
#MeshEnvironment: {
	// The URL of a watched repository.
	url!: #Text
	// The environment's name, or `previews` for the rule that creates one for each matching branch.
	name!: #Text
	// The branch or tag to follow, or the branch pattern of previews. Default: the remote's `HEAD`.
	ref?: string
	// What to do with new commits. Default: the repository's policy.
	auto?: #Auto
	// Permissions, as granted by `mesh env allow`. Default: none.
	allow?: [...#Text]
	// For previews: how many can exist at once. Default: 5.
	limit?: int & >=1 @expect("1 or more")
	// For previews: the seconds for which a removed preview's data is retained. Default: 86400.
	grace?: #Count
}

// A pool of nodes, as created by `mesh pool put`.
#MeshPool: {
	// The pool's name.
	name!: #Name
	// The only tenant that may reserve in the pool. Default: any.
	tenant?: #Text
	// Labels that a node must have, with exactly these values.
	where?: {[=~"."]: string} @key("a label name")
	// A device class that a node must have, such as `gpu`.
	class?: #Text
	// The sharing mode of the devices of `class`.
	sharing?: #Text
	// Settings for plugins; `modules`, a list of modules to assign to each of the pool's nodes; and
	// `prewarmImages`, a list of modules and images that the pool's nodes pull in advance.
	policy?: [string]: _
}

// A quota, as set by `mesh quota set`.
#MeshQuota: {
	// The tenant. Default: the reservations that have no tenant.
	tenant?: #Text
	// Limits for `cpu` (thousandths of a core), `memory` and `disk` (bytes), `nodes`, `reservations` and device classes.
	limits!: [string]: #Count
}

// The number of copies of a container, as set by `mesh scale MODULE CONTAINER=N`.
#MeshCount: {
	// The module that has the container.
	module!: #Name
	// The container's `id`. The web process of a Procfile is `server`.
	container!: #Name
	// The copies on each of the module's nodes.
	count!: int & >=0 & <=100 @expect("0 to 100")
	// Whether the copies may share writable volumes.
	"share-volumes"?: bool
}

// A shared database, as set by `--share PROVISION=OWNER`.
#MeshShare: {
	// The module that gets access.
	module!: #Name
	// The provision that both modules require, such as `postgresql`.
	provision!: #Name
	// The module whose database it is.
	owner!: #Name
}

// A host name whose paths are routed to several modules.
#MeshSharedHost: {
	// The host name.
	host!: #Text
	// The only modules that may route it.
	modules!: [...#Name]
}

// An additional host name of a module.
#MeshDomain: {
	// The host name.
	host!: #Text
	// The module that serves it.
	module!: #Name
	// The container whose routes it gets. Default: that of the module's first route.
	container?: #Name
	// A URL to which the name redirects, instead of serving the module. The request's path and query are appended.
	redirect?: #Text
}

// An ACME CA. Applying it accepts that CA's terms of service. An external account key is a secret, and is not part of the
// file.
#MeshACME: {
	// The URL of the CA's directory.
	directory?: #Text
	// The account's contact address.
	email?: #Text
	// PEM roots of the directory's own HTTPS server. Default: the system's.
	ca?: string
	// Domains for which, with their subdomains, nothing is ordered.
	except?: [...#Text]
}

// A module's variables, as set by `mesh config set`.
#MeshConfig: {
	// The module's name.
	module!: #Name
	// Select the config that all previews of the module share.
	previews?: bool
	// Values that are not secret, by name.
	plain?: [string]: string
	// Names of secret variables whose values are not in git.
	secret?: [...#Text]
	// SOPS files, relative to mesh.json. Each of their keys is a secret variable.
	files?: [...#Text]
}

// The format of an env file that is encrypted with SOPS.
#MeshEnvFile: {
	// The file, relative to mesh.json.
	file!: #Text
	// `compose` reads quotes, comments and references as `mesh config import` does. `raw` takes each value literally, as SOPS does.
	format!: "compose" | "raw" @expect("\"compose\" or \"raw\"")
}

// A secret, as given by `mesh secret give`.
#MeshSecret: {
	// The module's name.
	module!: #Name
	// The secret's name in module.json.
	name!: #Text
	// The node that gets the value. Omit it for a shared secret.
	node?: #Name
	// Give the value to the module's previews instead.
	previews?: bool
	// The value, as `FILE#KEY` of a SOPS file. Default: the value is not in git.
	from?: #Text
}

// A password, as set by `mesh route protect`.
#MeshPassword: {
	// A module or, with `previews`, a repository's URL.
	target!: #Text
	// Protect all previews of the repository.
	previews?: bool
	// Protect only the routes of this host name.
	host?: #Text
	// Protect only the routes at and below this path, which has no final slash.
	path?: #Text
	// The name that visitors must enter.
	user!: #Text
	// The password, as `FILE#KEY` of a SOPS file. Default: it is not in git, and must have been set.
	from?: #Text
}

// The addresses that may use routes, as given to `mesh route protect --from`.
#MeshAddressList: {
	// A module or, with `previews`, a repository's URL.
	target!: #Text
	// Protect all previews of the repository.
	previews?: bool
	// Protect only the routes of this host name.
	host?: #Text
	// Protect only the routes at and below this path, which has no final slash.
	path?: #Text
	// 1 to 5,000 IPv4 or IPv6 addresses or ranges, such as `192.0.2.0/24`.
	from!: [...#Text]
}

// Forward authentication for routes, as given to `mesh route protect --auth`.
#MeshForwardAuth: {
	// A module or, with `previews`, a repository's URL.
	target!: #Text
	// Protect all previews of the repository.
	previews?: bool
	// Protect only the routes of this host name.
	host?: #Text
	// Protect only the routes at and below this path, which has no final slash.
	path?: #Text
	// The route that the ingress asks.
	auth!: #MeshAuth
}

// A route of a sign-in module.
#MeshAuth: {
	// The sign-in module's name.
	module!: #Name
	// The route's host name. It is needed only if the module routes `path` to several containers or ports.
	host?: #Text
	// The path to request, which can have a query. Default: `/`.
	path?: #Text
	// The headers of a 2xx response that the application gets. Clients cannot send them.
	headers?: [...#Text]
}

// A path in a container, as given to `mesh volume add` or `mesh volume discard`.
#MeshPath: {
	// The module's name.
	module!: #Name
	// The container's `id`.
	container!: #Text
	// The absolute path of a file or directory.
	path!: #Text
	// Whether to keep the files in a volume. Otherwise releases delete them.
	keep!: bool
}

// One kind of access, as granted by `mesh module grant`.
#MeshGrant: {
	// The module's name.
	module!: #Name
	// The access, such as `privileged` or `path:/var/run/docker.sock`.
	grant!: #Text
}

// A trust rule, as added by `mesh registry trust`.
#MeshTrust: {
	// The images that need a signature, as `HOST[/PATH]`.
	prefix!: #Text
	// Public keys in PEM format, of which one must have signed.
	keys!: [...string]
}

// A mirror, as set by `mesh registry mirror`.
#MeshMirror: {
	// The external registry, as `HOST[:PORT]`.
	host!: #Text
	// Its mirror, as `HOST[:PORT][/PREFIX]`.
	mirror!: #Text
}

// A webhook, as added by `mesh webhook add`. A change replaces it, which drops its undelivered events.
#MeshWebhook: {
	// The webhook's ID, in lower-case letters, digits and dashes.
	name!: #Text
	// `standard`, `slack`, `ntfy`, `smtp`, `heartbeat`, `github`, `gitlab` or `gitea`.
	format!: #Text
	// Patterns of the event types to send. Default: that of the format.
	types?: [...#Text]
	// For mail: the login. Default: the sender.
	user?: #Text
	// For mail: the sender's address.
	sender?: #Text
	// For mail: the recipients.
	to?: [...#Text]
	// For a forge: the address from which the mesh fetches the repository, if it differs from the URL.
	repository?: #Text
	// The URL, as `FILE#KEY` of a SOPS file. Default: it is not in git.
	"url-from"?: #Text
	// The access token or mail password, as `FILE#KEY`.
	"token-from"?: #Text
	// The signing secret, as `FILE#KEY`: `whsec_` and 24 to 64 bytes in base64. Default: a random one that is not shown.
	"secret-from"?: #Text
}

// A custom role, as created by `mesh role put`.
#MeshRole: {
	// The role's name.
	name!: #Text
	// A description for listings.
	summary?: string
	// Permission patterns, such as `mesh:builds:*`.
	actions!: [...#Text]
}

// An operator. A new one can sign in after `mesh operator token NAME`.
#MeshOperator: {
	// The operator's name.
	name!: #Text
	// All of the operator's roles.
	roles!: [...#MeshOperatorRole]
}

// A role that an operator has.
#MeshOperatorRole: {
	// The role's name.
	role!: #Text
	// The scope, such as `module/shop`. Default: the whole mesh.
	on?: #Text
}

// A role of a group, as granted by `mesh oidc grant`.
#MeshGroup: {
	// The group, as it appears in the groups claim.
	group!: #Text
	// The role's name.
	role!: #Text
	// The scope, such as `module/shop`. Default: the whole mesh.
	on?: #Text
}

// The backup policy. A mesh without a backup target takes only a policy that has nothing but `exclude`.
#MeshBackup: {
	// A cron expression. Default: no scheduled backups.
	schedule?: #Text
	// The time zone of the schedule. Default: UTC.
	"time-zone"?: #Text
	// The number of newest backups to keep. Without it, only `exclude` may be stated, and the rest of the policy is left as it is.
	"keep-last"?: int & >=1 @expect("1 or more")
	// The hours for which all backups are kept. Without this field, it is left as it is.
	"keep-hours"?: #Count
	// The number of days whose last backup is kept. Default: 0.
	"keep-daily"?: #Count
	// The same for weeks.
	"keep-weekly"?: #Count
	// The same for months.
	"keep-monthly"?: #Count
	// Patterns of the module names that the schedule skips.
	exclude?: [...#Text]
	// By module, the seconds for which a backup may pause its containers. Default: 10.
	"pause-seconds"?: [#Name]: #Count
}

#Auto: "off" | "build" | "deploy" @expect("\"off\", \"build\" or \"deploy\"")

#Provider: =~"^[a-z][a-z0-9-]{0,62}@[a-z][a-z0-9-]{0,62}$" @expect("a module on a node, such as postgres@n1")
