package reasons

import "github.com/mesh-control/mesh/internal/hint"

// Repositories lists the reasons why the catalogue cannot read a repository.
var Repositories = Group{
	"Why a repository cannot be read",
	"`mesh repo ls -o json`: `repositories[].state`; `mesh behind -o json`: `unread[].state`; `mesh doctor -o json`: `findings[].check`, as `repository.CODE`.",
	[]Reason{
		{"Unreachable", "the server is unreachable or is not a git server",
			"check that the catalogue's machine can reach the server; the catalogue retries automatically"},
		{"AuthenticationFailed", "the server requires a credential or rejected the current one",
			"set a credential: mesh repo credential URL --token-file FILE, or --ssh-key FILE --known-hosts FILE"},
		{"RepositoryNotFound", "the repository does not exist, or the server hides it",
			"check the address and the credential's permissions: mesh repo credential URL"},
		{"RefNotFound", "the tracked branch, tag or commit does not exist", "choose an existing branch, tag or commit: mesh repo add URL --ref REF"},
		{"RefAmbiguous", "a branch and a tag have the name that was added", "use the full name: mesh repo add URL --ref refs/tags/NAME, or refs/heads/NAME"},
		{"EmptyRepository", "the repository has no commits", "push a first commit; the catalogue detects it automatically"},
		{"HostKeyUnknown", "the SSH server's host key does not match the pinned keys",
			"check the server's host key with its owner, then mesh repo credential URL --ssh-key FILE --known-hosts FILE"},
		{"CertificateUnknown", "no trusted CA has signed the HTTPS server's certificate",
			"add the server's CA to the file in the setting ca-bundle, of both the catalogue and the builder"},
		{"UnsupportedFormat", "the repository names its objects by SHA-256", "push it to a repository created with git init --object-format=sha1"},
		{"TooLarge", "the repository exceeds the catalogue's size limit", "raise the catalogue's --max-bytes, or split the repository"},
		{"Invalid", "the repository URL is invalid or unsupported", "mesh repo rm URL, then add the repository with an https://, ssh:// or file:// address"},
		{"Unreadable", "git objects are missing or corrupt", "run git fsck on the server; the catalogue retries automatically"},
		{"DiskShort", "the catalogue's machine has too little disk space for the fetch",
			"free disk space on the catalogue's machine; the catalogue retries automatically"},
		{"WorkingDirectory", "the catalogue cannot write to its directory", "check the catalogue's disk and the permissions of its --dir"},
		{"suspended", "an operator suspended the repository", "mesh repo resume URL"},
	},
}

// Sources lists the reasons why a module's current source cannot be built.
var Sources = Group{
	"Why a module's source cannot be built",
	"`mesh behind -o json`: `broken[].state`; `mesh why -o json`: `facts[].reason` of the fact `seen`; " +
		"`mesh doctor -o json`: `findings[].check`, as `module.CODE`.",
	[]Reason{
		{"invalid", "module.json is invalid; the message gives the file, line and column", "correct it and commit; mesh module check finds the same errors locally"},
		{"conflict", "two modules have the same name; the first one is used", "rename one of the modules and commit"},
		{"removed", "module.json was deleted or its repository is no longer watched; deployed instances keep running",
			"mesh stop MODULE, or commit its folder again"},
	},
}

// Behind lists the reasons why a module's manifest is out of date.
var Behind = Group{
	"Why a module is behind",
	"`mesh behind -o json`: `modules[].reasons[].code`; `mesh why -o json`: `facts[].reason` of the fact `behind`.",
	[]Reason{
		{"NeverBuilt", "the module has never been built", "mesh build --behind"},
		{"SourceChanged", "the module's files changed since its manifest was built", "mesh build --behind"},
		{"RecipeChanged", "the build rules or compiler version changed since the last build", "mesh build --behind"},
		{"UpstreamMoved", "the tag of a base, toolchain or upstream image now points to a different image", "mesh build --behind"},
		{"ArtifactsLost", "the mesh was recovered from a backup that did not include the module's artifacts", "mesh build --behind"},
		{"PlatformNeeded", "the module is assigned to a node whose platform it has not been built for", "mesh build --behind"},
		{"AddressChanged", "a build argument refers to the module's route, whose address has changed", "mesh deploy MODULE"},
		{"VariableChanged", "a variable that the build reads has changed in the config", "mesh deploy MODULE"},
		{"LastBuildFailed", "the current source failed to build, so mesh build --behind skips it",
			"mesh builds show ID, then commit a correction, or mesh build MODULE"},
		{"NotDeployed", "the module's last upload was not deployed, so mesh build --behind skips it", "mesh deploy MODULE"},
		{"Suspended", "an operator suspended the module or its repository", "mesh module resume MODULE, or mesh repo resume URL"},
	},
}

// Builds lists the reasons why a build failed.
var Builds = Group{
	"Why a build failed",
	"`mesh builds -o json`: `builds[].error.reason`, with a specific remedy in `builds[].error.remedy`; " +
		"`mesh why -o json`: `facts[].reason` of the fact `built`; " +
		"`mesh module check -o json`: `modules[].problems[].code`.",
	[]Reason{
		{"LocalRepositoryRefused", "the repository is a local path on the builder's machine",
			"use the repository's URL, or run mesh-builder build to build a directory"},
		{"AddressRefused", "the repository URL is invalid or unsupported, or builds may not reach the server of a submodule or Git LFS object",
			"mesh build URL, with https:// or ssh://; or add the server to the builder's network-allow"},
		{"RepositoryUnreachable", "the builder cannot reach the git server", "check that the builder's machine can reach the server, then mesh build MODULE"},
		{"AuthenticationFailed", "the git server requires a credential or rejected the current one", "mesh repo credential URL"},
		{"HostKeyUnknown", "the SSH server's host key does not match the pinned keys", "mesh repo credential URL --ssh-key FILE --known-hosts FILE"},
		{"RepositoryNotFound", "the repository does not exist, or the server hides it", "check the URL and mesh repo credential URL"},
		{"RefNotFound", "the requested branch, tag or commit does not exist", "mesh repo add URL --ref REF"},
		{"RefAmbiguous", "a branch and a tag have the requested name", "use the full name, such as refs/tags/NAME"},
		{"EmptyRepository", "the repository has no commits", "push a commit"},
		{"CertificateUnknown", "no trusted CA has signed the HTTPS server's certificate",
			"add the server's CA to the file in the setting ca-bundle, of both the catalogue and the builder"},
		{"UnsupportedFormat", "the repository names its objects by SHA-256", "push it to a repository created with git init --object-format=sha1"},
		{"RepositoryUnreadable", "git objects are missing or corrupt", "run git fsck on its server"},
		{"RepositoryTooLarge", "the repository, or a file that must be read into memory, exceeds the builder's size limit", "split the repository"},
		{"PathNotFound", "the commit has no such directory", "mesh build URL PATH, with the path of a module"},
		{"SubmoduleRefused", "a submodule cannot be fetched", "correct .gitmodules, or commit the files themselves"},
		{"LFSPointer", "a Git LFS pointer is malformed or uses an extension", "add the file again with git lfs, or commit the file itself"},
		{"LFSUnavailable", "a Git LFS object cannot be downloaded, or does not match its hash", "git lfs push --all, then mesh build MODULE"},
		{"ModuleFileNotFound", "there is no module.json at the path", "mesh build URL PATH, with the path of a module"},
		{"InvalidModule", "module.json is invalid or references something that does not exist", "mesh module check, before the next commit"},
		{"OtherModule", "the module at the path does not have the requested name", "mesh status"},
		{"PathOutsideModule", "a path points outside the module", "move the files into the module's directory"},
		{"LanguageUnclear", "a bundle's files match no supported language, or several", `set "language" in module.json`},
		{"InvalidDockerfile", "the Dockerfile or its .dockerignore is invalid", "mesh module check, before the next commit"},
		{"ArchiveRefused", "a file has a name or link target that hosts refuse to unpack", "rename or remove the file"},
		{"DependenciesNotLocked", "a dependency's version is not locked", "commit the lock file that the message names"},
		{"SourceUnusable", "a bundle's project file, such as go.mod or package.json, cannot be used", "mesh module check, before the next commit"},
		{"CompileFailed", "compiling or fetching dependencies failed; builds see only committed files", "mesh builds logs ID"},
		{"RunsCodeOfModule", "compiling would run the module's own code, which this builder allows only in containers",
			"start the builder with --toolchain container"},
		{"ImageBuildFailed", "a step of the Dockerfile failed", "mesh builds logs ID"},
		{"BuildKitUnavailable", "the builder cannot reach buildkitd, or it stopped during the build", "mesh logs builder/buildkit, then build again"},
		{"BuildNetworkOff", "the build needs a network, and the builder's is turned off", "mesh assign builder --node NODE --set network=on, then push"},
		{"BuilderOutdated", "the builders and the controller are of different releases",
			"mesh build builder, mesh assign builder --node NODE --latest, then mesh deploy builder --no-build; if it is newer, mesh rollback builder"},
		{"PlatformUnavailable", "no connected builder can run the build's steps for the platform of one of the module's nodes",
			"install qemu-user-static on a builder's node, or add a builder of that platform; then mesh build MODULE"},
		{"NotAllowed", "the module's environment lacks a permission, or was removed", "change module.json, or run mesh env allow"},
		{"BuildSecretMissing", "the artifact names a build secret that its repository does not have", "mesh repo secret set URL NAME"},
		{"BuildOutOfMemory", "a step exceeded the builder's memory limit", "raise the builder's memory setting"},
		{"BaseNotPublished", "a base or toolchain image from another module is not published yet", "mesh build that module, then mesh build MODULE"},
		{"MadeFromOwnOutput", "a base or toolchain image is itself built from this module", "build the module from a Dockerfile with a public base image"},
		{"ImageNotTrusted", "an image lacks the signature that a trust rule requires", "use a signed image, or add its signer with mesh registry trust"},
		{"ProvenanceUnverified", "the builder's signature on the result is missing, invalid or unreadable", "build again, or first run mesh builder issue"},
		{"UpstreamUnavailable", "an upstream or base image cannot be pulled", "check that the image exists and its registry is reachable, then mesh build MODULE"},
		{"StoredArtifactDiffers", "mesh build --verify got another archive or Go program from the source than the mesh has stored",
			"find out where the stored one came from; mesh build MODULE --no-cache, then mesh deploy MODULE"},
		{"ArtifactTooLarge", "an artifact exceeds the builder's size limit", "shrink or split the artifact"},
		{"PublishFailed", "the upload to the mesh's registry failed", "mesh doctor; then mesh build MODULE"},
		{"DeadlineExceeded", "the build timed out", "reduce the work needed to build the artifacts"},
		{"DiskShort", "free disk space on the builder's machine fell below the minimum", "free disk space on the builder's machine, then mesh build MODULE"},
		{"WorkingDirectory", "the builder cannot use its working directory", "check the disk of the builder's machine"},
		{"NoToolchain", "the builder has no toolchain for a bundle's language", "start a builder that has the toolchain"},
		{"NoContainerEngine", "the build needs a container engine, and the builder has none", "start a builder on a machine that has one"},
		{"EngineDoesNotConfine", "a builder without BuildKit refused to use an engine that does not confine builds", "upgrade the builder"},
		{"CredentialUnusable", "the repository's credential is not sealed to this builder", "mesh builder issue --node NODE, " + hint.Apply("builder") + ", then mesh build MODULE"},
		{"MalformedJob", "the builder cannot parse the job", "upgrade the builder and controller to the same release"},
		{"OtherRecipe", "the builder and controller use different versions of the build rules", "upgrade the builder and controller to the same release"},
		{"TooManyAttempts", "the build started several times without finishing", "mesh builds logs ID, then mesh build MODULE"},
		{"BuildersLost", "every builder that started the build disconnected before reporting a result", "check the builders' logs, then mesh build MODULE"},
		{"AnswersRefused", "the controller rejected the result of every attempt", "upgrade the builder and controller to the same release"},
		{"Cancelled", "an operator cancelled the build", "mesh build MODULE"},
		{"BaseFailed", "the module is built on the image of another module, whose build did not succeed", "fix that module, then mesh build --behind"},
		{"Superseded", "a newer build of the same module replaced this one", "mesh builds --module MODULE"},
		{"InternalError", "the builder had an internal error", "mesh builds logs ID, and report the bug"},
	},
}

// HeldBack lists the reasons why an assigned module cannot be pushed.
var HeldBack = Group{
	"Why a module is held back from a node",
	"`mesh plan -o json`: `nodes[].blocked[].reason`, with a specific remedy in `remedy`; " +
		"`mesh why -o json`: `facts[].reason` of the fact `declared`. " +
		"Meanwhile the node keeps the version of the module that was last pushed.",
	[]Reason{
		{"NotBuilt", "the module has not been built yet", "mesh why MODULE"},
		{"SecretNotGiven", "a user-supplied secret has not been set", "mesh secret give MODULE NAME --node NODE"},
		{"SecretNotMade", "the controller has not yet generated a secret or credential", "wait a moment; if the problem persists, run mesh doctor"},
		{"SecretNotUsable", "a secret is sealed to a key that the node no longer has", "mesh secret give MODULE NAME --node NODE"},
		{"Unresolved", "a requirement has no provider", "build and assign a provider; mesh graph MODULE"},
		{"Ambiguous", "a requirement has several providers", "mesh assign MODULE --node NODE --bind PROVISION=MODULE@NODE"},
		{
			"DataElsewhere", "the module would start empty, because its database is on another provider, it was renamed, or a mount has changed",
			"restore that provider, or mesh database use MODULE --provider MODULE@NODE --empty; after a rename, mesh module accept MODULE or mesh volume rename",
		},
		{"RepositoryChanged", "the module would get the data and secrets of another repository's module", "mesh module accept MODULE, or rename it"},
		{"DatabaseAmbiguous", "the module has several databases, and none belongs to this replica", "mesh database use MODULE NAME"},
		{"SharingUnsupported", "the module's replicas need one database, but its provider accepts only per-node grants", "upgrade the provider"},
		{"CountRefused", "the requested number of copies or replicas cannot run, for example because of a host port", "mesh scale MODULE CONTAINER=1"},
		{"CapabilityMissing", "the node does not report a required capability", "mesh node show NODE"},
		{"HostNameTaken", "another module has the host name of a route",
			"use another host name, push all nodes of an owner that drops it, free it with mesh stop OWNER && mesh domain rm OWNER HOST, or mesh route share HOST MODULE MODULE"},
		{"RouteInvalid", "a route is invalid once its settings are expanded, or would lack the protection that its pages have",
			"correct the route in module.json or the setting that it uses, or run mesh route protect MODULE"},
		{"ClaimHeld", "another module on the node holds the same claim or published port", "mesh unassign the other module, or publish another port"},
		{
			"DeviceUnavailable", "the devices that the module claims are missing, held by others or beyond its tenant's quota",
			"free a device (mesh capacity lists the holders), use another node, or lower the claim in module.json",
		},
		{"PathConflict", "another resource on the node uses the same path", "change one of the paths and commit"},
		{"RolledBack", "this version failed before, and is not tried again unasked", "change its source or settings, or mesh deploy MODULE --retry"},
		{"AwaitsProvider", "it would get a provider's new address, and the push does not release that provider", "push both, or mesh deploy MODULE"},
		{"AwaitsConsumer", "its address changes, and a module that uses it is held back, or is not part of the deploy", "fix that module, and push both"},
		{"AwaitsSuccessor", "the module that replaces it, or takes over its host name, is held back", "mesh why MODULE, for the new module"},
		{"BeingScaled", "the numbers of the module's copies are changing", "mesh status"},
		{"DataBusy", "a restore, move or removal of the module is in progress, or its data is incomplete", "mesh backup status"},
		{"DataDeleted", "a removal did not finish, and may have deleted part of the module's data", "mesh rm MODULE --delete-data"},
		{"DataAhead", "the module's data moved after the backup that the mesh was recovered from", "mesh backup adopt MODULE"},
		{"NewerThanBackup", "a node keeps a change that came after the backup that the mesh was recovered from",
			"deploy a new build, or mesh deploy MODULE --retry"},
		{"NodeNotReady", "a node that the release needs is unreachable, suspended, or not pushed to since a restore", "mesh node show NODE"},
		{"TooFewMembers", "postgres-cluster would have fewer than three members, or lose a majority at once", "mesh deploy postgres-cluster --replicas 3"},
		{"DatabasePending", "no replica can be added until the module's change of database is deployed", hint.Apply("MODULE")},
		{"ProviderNotReady", "the running provider is too old for the module's grants", "mesh deploy PROVIDER"},
		{"SettingMissing", "a setting has neither a value nor a default", "mesh assign MODULE --node NODE --set NAME=VALUE"},
		{"SettingInvalid", "a setting's value has the wrong type or is out of range", "mesh assign MODULE --node NODE --set NAME=VALUE"},
		{"UnknownReference", "a resource contains an undefined ${…} reference", "correct module.json, and commit"},
		{"PlatformMissing", "the module was not built for the node's platform", "mesh build MODULE"},
		{"ArtifactKeyword", "the manifest was built by an older release that did not resolve artifacts", "mesh build MODULE"},
		{"SchemaTooNew", "the node's host does not support the manifest's schema", "mesh assign host --node NODE, then mesh deploy host"},
		{"HostOutdated", "the node's host is from an earlier release, and gets only its upgrade, stops and rollbacks", upgradeHost},
		{"ControlPlaneOutdated", "the controller or catalogue is from a release that can no longer use the database", "mesh-genesis upgrade --apply"},
		{"NotAllowed", "the module's environment lacks a permission, or was removed", "change module.json, or run mesh env allow"},
		{"NotGranted", "a Compose file asks for access to the node that no operator has granted", "mesh module grant MODULE GRANT"},
		{"ConfigMissing", "a Compose file requires a variable that is not set", "mesh config set MODULE NAME=VALUE"},
		{"DependencyCycle", "the module's resources have a dependency cycle", `correct "after" in module.json, and commit`},
	},
}

// Nodes lists the reasons why a node is behind.
var Nodes = Group{
	"Why a node is behind",
	"`mesh behind -o json`: `nodes[].reasons[].code`; `mesh node ls -o json`: `nodes[].reasons[].code`; " +
		"`mesh why -o json`: `facts[].reason` of the facts `pushed` and `applied`.",
	[]Reason{
		{"NeverPushed", "nothing has been pushed to the node", "mesh push NODE"},
		{"DeclarationChanged", "the node's desired state changed since the last push", "mesh plan NODE, then mesh push NODE"},
		{"NotApplied", "the last pushed declaration is still pending or failed to apply", "mesh node show NODE"},
		{"Silent", "the host has stopped sending heartbeats", "check that mesh-host is running on the node and can reach the broker"},
		{"NeverHeard", "the host has never reported", "check that mesh-host is running on the node and can reach the broker"},
		{"Cloned", "two machines report as this node, for example after a disk was cloned; neither receives pushes",
			"mesh node invite NODE --rejoin, then run the printed command on the machine to keep; this disconnects the other"},
		{"ClockSkew", "the node's clock is over 30 seconds fast, or steadily that slow for a minute; this alone does not make it behind",
			"set the machine's clock, such as with `timedatectl set-ntp true`"},
		{"Suspended", "an operator suspended pushes to the node", "mesh node resume NODE"},
		{"Cordoned", "an operator blocked new assignments to the node; this alone does not make it behind", "mesh node uncordon NODE"},
		{
			"SectionIgnored", "a plugin sets `instances`, `daemon`, `host.telemetry` or `host.access`, which no host reads; " +
				"this alone does not make the node behind",
			"change the plugin to declare resources instead, or remove it, then push",
		},
		{"HostOutdated", "the node's host is from an earlier release; its applications run, but get no deploys or backups", upgradeHost},
		{"PlainNetwork", "the node cannot create a tunnel, so private traffic uses the plain network; this alone does not make it behind",
			"run mesh-host as root, with kernel WireGuard or /dev/net/tun available"},
	},
}

// State lists the reasons why a mesh.json cannot be applied.
var State = Group{
	"Why a mesh.json cannot be applied",
	"`mesh apply --dry-run -o json`: `missing[].reason`.",
	[]Reason{
		{"NodeNotJoined", "the document references a node that has not joined", "mesh node invite NODE"},
		{"PasswordMissing", "the document protects a route with a password that is neither set nor in git", "mesh route protect MODULE"},
		{"ModuleUnknown", "the document references a module that is in no watched repository and was never built", "mesh repo add URL"},
		{"ManifestUnknown", "the document pins a manifest that was never built here or has been deleted", "mesh builds --module MODULE"},
	},
}

// Why lists the reasons that only mesh why reports.
var Why = Group{
	"Other reasons reported by mesh why",
	"`mesh why -o json`: `facts[].reason`.",
	[]Reason{
		{"NotAssigned", "the module is not assigned to any node, or not to the requested one", "mesh assign MODULE --node NODE"},
		{"NoBuilder", "a build is queued, but no builder is connected", "mesh doctor"},
		{"Failing", "a container or service keeps exiting or is unhealthy", "mesh logs MODULE"},
		{"Stopped", "an operator stopped the module", "mesh start MODULE"},
		{"CatalogueSilent", "the catalogue has stopped polling repositories", "mesh doctor"},
		{"CatalogueAbsent", "no catalogue has ever polled the repositories", "mesh doctor"},
	},
}

const upgradeHost = "mesh build host && mesh assign host --node NODE --latest && mesh deploy host --no-build"
