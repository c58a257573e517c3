package reasons

// Repositories are why a repository is not read.
var Repositories = Group{
	"Why a repository is not read",
	"`mesh repo ls -o json`: `repositories[].state`; `mesh behind -o json`: `unread[].state`; `mesh doctor -o json`: `findings[].check`, as `repository.CODE`.",
	[]Reason{
		{"Unreachable", "its server does not answer, or not as git does", "see that the catalogue's machine reaches it; it is asked again by itself"},
		{"AuthenticationFailed", "its server wants a credential, or refuses the one it is given", "give what it is read with: mesh repo credential URL --token-file FILE, or --ssh-key FILE --known-hosts FILE"},
		{"RepositoryNotFound", "its server answers and knows no such repository, or hides it", "check the address, and whether the credential may see it: mesh repo credential URL"},
		{"RefNotFound", "it has commits, and not the branch, tag or commit that is followed", "name a branch, tag or commit it has: mesh repo add URL --ref REF"},
		{"EmptyRepository", "nothing was ever pushed to it", "push a first commit; it is seen by itself"},
		{"HostKeyUnknown", "its ssh server shows another key than those pinned", "check the server's host key with its owner, then mesh repo credential URL --ssh-key FILE --known-hosts FILE"},
		{"TooLarge", "it is larger than the catalogue takes", "raise the catalogue's --max-bytes, or split the repository"},
		{"Invalid", "its address is none that the mesh reads", "mesh repo rm URL, and add it under an address the mesh reads"},
		{"Unreadable", "objects of it are missing or damaged", "run git fsck on its server; it is read again by itself"},
		{"DiskShort", "the disk of the catalogue's machine has no room for what its server sends", "make room there; it is read again by itself"},
		{"WorkingDirectory", "the catalogue cannot write to its directory", "look at the disk of the catalogue's machine, and at the rights of its --dir"},
		{"suspended", "somebody said to leave it alone", "mesh repo resume URL"},
	},
}

// Sources are why a module cannot be built as it stands in its repository.
var Sources = Group{
	"Why a module cannot be built as it stands",
	"`mesh behind -o json`: `broken[].state`; `mesh why -o json`: `facts[].reason` of the fact `seen`; `mesh doctor -o json`: `findings[].check`, as `module.CODE`.",
	[]Reason{
		{"invalid", "its module.json is refused; the message has file, line and column", "correct it and commit; mesh module check says the same before"},
		{"conflict", "two places say that they are this module; the first stands", "give one of them another name, and commit"},
		{"removed", "its module.json is gone, or its repository is no longer watched; what runs keeps running", "mesh unassign MODULE --node NODE, or commit its folder again"},
	},
}

// Behind is why a module's manifest does not answer its source.
var Behind = Group{
	"Why a module is behind",
	"`mesh behind -o json`: `modules[].reasons[].code`; `mesh why -o json`: `facts[].reason` of the fact `behind`.",
	[]Reason{
		{"NeverBuilt", "no manifest was ever built of it", "mesh build --behind"},
		{"SourceChanged", "the files at its path are others than those its manifest was built from", "mesh build --behind"},
		{"RecipeChanged", "builders follow other rules, or compile with another version, than when it was built", "mesh build --behind"},
		{"UpstreamMoved", "a tag that it borrows, or the image of another module that it is made on, means another image now", "mesh build --behind"},
		{"ArtifactsLost", "the mesh was restored from a backup, which does not have what modules are built into", "mesh build --behind"},
		{"LastBuildFailed", "its last build was of this very source, and failed; building what is behind leaves it out", "mesh builds show ID, then commit a correction, or mesh build MODULE"},
		{"Suspended", "somebody said to leave it or its repository alone", "mesh module resume MODULE, or mesh repo resume URL"},
	},
}

// Builds are why a build gave nothing.
var Builds = Group{
	"Why a build failed",
	"`mesh builds -o json`: `builds[].error.reason`, and what helps in this case `builds[].error.remedy`; `mesh why -o json`: `facts[].reason` of the fact `built`; " +
		"`mesh module check -o json`: `modules[].problems[].code`.",
	[]Reason{
		{"LocalRepositoryRefused", "the repository is a directory of the builder's machine", "give its URL, or start mesh-builder by hand to build a directory"},
		{"AddressRefused", "the repository's address is none that the mesh reads", "mesh build URL, with https:// or ssh://"},
		{"RepositoryUnreachable", "the repository's server does not answer the builder", "see that the builder's machine reaches it, then mesh build MODULE"},
		{"AuthenticationFailed", "the repository wants a credential, or refuses the one it is given", "mesh repo credential URL"},
		{"HostKeyUnknown", "the repository's ssh server shows another key than those pinned", "mesh repo credential URL --ssh-key FILE --known-hosts FILE"},
		{"RepositoryNotFound", "the repository's server knows no such repository, or hides it", "check the address, and mesh repo credential URL"},
		{"RefNotFound", "the repository has not the branch, tag or commit that was to be built", "mesh repo add URL --ref REF"},
		{"EmptyRepository", "the repository has no commit", "push one"},
		{"RepositoryUnreadable", "objects of the repository are missing or damaged", "run git fsck on its server"},
		{"RepositoryTooLarge", "the repository, or a file read whole, is larger than the builder takes", "split the repository"},
		{"PathNotFound", "the commit has no such directory", "mesh build URL PATH, with the path of a module"},
		{"SubmoduleRefused", "a submodule's files cannot be had", "correct .gitmodules, or commit the files themselves"},
		{"LFSPointer", "a file is a pointer into LFS storage", "commit the file itself"},
		{"ModuleFileNotFound", "there is no module.json at the path", "mesh build URL PATH, with the path of a module"},
		{"InvalidModule", "module.json is refused, or speaks of what is not there", "mesh module check, before the next commit"},
		{"OtherModule", "the module at the path has another name than the one asked for", "mesh status"},
		{"PathOutsideModule", "a path leads out of the module", "move what the module needs beneath its path"},
		{"LanguageUnclear", "a bundle's files say none of the languages, or several", `set "language" in module.json`},
		{"InvalidDockerfile", "the Dockerfile, or its .dockerignore, is not one", "mesh module check, before the next commit"},
		{"ArchiveRefused", "hosts would refuse to unpack a file: its name, or where it links to", "rename or remove it"},
		{"DependenciesNotLocked", "a dependency is pinned by nothing", "commit the lock file that the message names"},
		{"SourceUnusable", "a bundle's own description of itself cannot be used", "mesh module check, before the next commit"},
		{"CompileFailed", "the compiler, or what fetches dependencies, failed", "mesh builds logs ID"},
		{"RunsCodeOfModule", "compiling runs code of the module, which this builder does only in containers", "start the builder with --toolchain container"},
		{"ImageBuildFailed", "a step of the Dockerfile failed", "mesh builds logs ID"},
		{"BuildKitUnavailable", "the builder cannot reach buildkitd, or it stopped during the build", "mesh logs builder/buildkit, then build again"},
		{"BuildNetworkOff", "the build needs a network, and the builder's is turned off", "mesh assign builder --node NODE --set network=on, then push"},
		{"BuilderOutdated", "no connected builder supports a field or option that the build uses", "mesh build builder, then push its node"},
		{"BuildSecretMissing", "the artifact names a build secret that its repository does not have", "mesh repo secret set URL NAME"},
		{"BuildOutOfMemory", "a step exceeded the builder's memory limit", "raise the builder's memory setting"},
		{"BaseNotPublished", "an image that another module builds is built upon or compiled in, and is not published yet", "mesh build that module, then mesh build MODULE"},
		{"MadeFromOwnOutput", "an image that is built upon or compiled in is itself made from the module", "make the module an image, by a Dockerfile on a public one"},
		{"UpstreamUnavailable", "an image that is borrowed or built upon cannot be had", "see that the reference exists and its registry answers, then mesh build MODULE"},
		{"ArtifactTooLarge", "an artifact is larger than the builder makes", "make it smaller, or several of it"},
		{"PublishFailed", "the mesh's registry did not take it", "mesh doctor; then mesh build MODULE"},
		{"DeadlineExceeded", "it took longer than it was given", "have its artifacts do less"},
		{"DiskShort", "it left too little room on a disk of the builder's machine", "make room there, then mesh build MODULE"},
		{"WorkingDirectory", "the builder cannot use its working directory", "look at the disk of the builder's machine"},
		{"NoToolchain", "the builder has no toolchain for a bundle's language", "start a builder that has it"},
		{"NoContainerEngine", "the build needs a container engine, and the builder has none", "start a builder on a machine that has one"},
		{"EngineDoesNotConfine", "a builder without BuildKit refused to use an engine that does not confine builds", "upgrade the builder"},
		{"CredentialUnusable", "the repository's credential is not sealed to this builder", "mesh builder issue --node NODE, mesh push NODE, then mesh build MODULE"},
		{"MalformedJob", "the builder does not understand what it was asked", "bring builder and controller to one release"},
		{"OtherRecipe", "the builder follows other rules than the controller wants", "bring builder and controller to one release"},
		{"TooManyAttempts", "it was begun several times and never ended", "mesh builds logs ID, then mesh build MODULE"},
		{"BuildersLost", "every builder that took it was lost before it answered", "look at the builders' logs, then mesh build MODULE"},
		{"AnswersRefused", "it was built several times, and the controller believed no builder's answer", "bring builder and controller to one release"},
		{"Cancelled", "somebody cancelled it", "mesh build MODULE"},
		{"Superseded", "a later build of the same module was asked for, and stands in its place", "mesh builds --module MODULE"},
		{"InternalError", "a fault of the builder's", "mesh builds logs ID, and tell us"},
	},
}

// HeldBack is why a module that is assigned does not go out.
var HeldBack = Group{
	"Why a module is held back from a node",
	"`mesh plan -o json`: `nodes[].blocked[].reason`, and what helps in this case `remedy` beside it; `mesh why -o json`: `facts[].reason` of the fact `declared`. " +
		"What the node was last told of the module stays there meanwhile.",
	[]Reason{
		{"NotBuilt", "nothing was built of it yet", "mesh why MODULE"},
		{"SecretNotGiven", "a secret has to be given by a person, and was not", "mesh secret give MODULE NAME --node NODE"},
		{"SecretNotMade", "a secret or credential is made by the controller, and not yet", "wait a moment; if it stays, mesh doctor"},
		{"SecretNotUsable", "a secret is sealed to a key that the node no longer has", "mesh secret give MODULE NAME --node NODE"},
		{"Unresolved", "nothing provides what it requires", "build and assign a module that does; mesh graph MODULE"},
		{"Ambiguous", "several modules provide what it requires", "mesh assign MODULE --node NODE --bind PROVISION=MODULE@NODE"},
		{"CapabilityMissing", "the node does not report what it needs", "mesh node show NODE"},
		{"ClaimHeld", "another module of the node holds what it claims, or a port it publishes", "mesh unassign that one, or publish another port"},
		{"PathConflict", "another resource of the node owns a path of it", "give one of them another path, and commit"},
		{"SettingMissing", "a setting has neither a value nor a default", "mesh assign MODULE --node NODE --set NAME=VALUE"},
		{"SettingInvalid", "a setting's value is not of its type or range", "mesh assign MODULE --node NODE --set NAME=VALUE"},
		{"UnknownReference", "a ${…} in a resource names nothing", "correct module.json, and commit"},
		{"PlatformMissing", "it was not built for the node's platform", "build it on a machine like the node"},
		{"ArtifactKeyword", "its manifest is of a release that did not resolve artifacts", "mesh build MODULE"},
		{"SchemaTooNew", "the node's host does not support the manifest's schema or one of its fields", "mesh assign host --node NODE, then push"},
		{"DependencyCycle", "its resources wait for each other", `correct "after" in module.json, and commit`},
	},
}

// Nodes are why a node is behind.
var Nodes = Group{
	"Why a node is behind",
	"`mesh behind -o json`: `nodes[].reasons[].code`; `mesh node ls -o json`: `nodes[].reasons[].code`; `mesh why -o json`: `facts[].reason` of the facts `pushed` and `applied`.",
	[]Reason{
		{"NeverPushed", "nothing was ever pushed to it", "mesh push NODE"},
		{"DeclarationChanged", "what it should be is not what it was last told", "mesh plan NODE, then mesh push NODE"},
		{"NotApplied", "what it was last told is not applied: not yet, or it failed", "mesh node show NODE"},
		{"Silent", "its host has not reported for a while", "see that mesh-host runs there and reaches the broker"},
		{"NeverHeard", "its host has never reported", "see that mesh-host runs there and reaches the broker"},
		{"Cloned", "two machines say they are this node, as after a copy of a disk; neither is told anything new", "mesh node invite NODE --rejoin, and its line on the machine to keep: that cuts the other off"},
		{"ClockSkew", "its clock is more than 30 seconds off the mesh's; it is not behind for that", "set the machine's clock, such as with `timedatectl set-ntp true`"},
		{"Suspended", "somebody said that pushes are to leave it alone", "mesh node resume NODE"},
		{"Cordoned", "somebody said that it is to get no new module; it is not behind for that", "mesh node uncordon NODE"},
		{"PlainNetwork", "it cannot lay a tunnel, so its private network is the plain one; it is not behind for that", "have mesh-host run as root there, with WireGuard in the kernel or /dev/net/tun"},
	},
}

// State is why a mesh.json cannot be applied.
var State = Group{
	"Why a mesh.json cannot be applied",
	"`mesh apply --dry-run -o json`: `missing[].reason`.",
	[]Reason{
		{"NodeNotJoined", "it names a node that has not joined", "mesh node invite NODE"},
		{"ModuleUnknown", "it names a module that no watched repository has, and nothing was built of", "mesh repo add URL"},
		{"ManifestUnknown", "it pins a module to a manifest that was never built here, or is not kept any more", "mesh builds --module MODULE"},
	},
}

// Why are reasons that only the chain of facts has.
var Why = Group{
	"What else mesh why says",
	"`mesh why -o json`: `facts[].reason`.",
	[]Reason{
		{"NotAssigned", "the module is on no node, or not on the one asked about", "mesh assign MODULE --node NODE"},
		{"NoBuilder", "a build waits, and no builder takes work", "mesh doctor"},
		{"Failing", "what runs does not stay up, or is not healthy", "mesh node show NODE"},
		{"CatalogueSilent", "the catalogue has looked at repositories, and has not for long", "mesh doctor"},
		{"CatalogueAbsent", "no catalogue has ever looked", "mesh doctor"},
	},
}
