package schema

#Module: {
	$schema?:     string
	name!:        #RepositoryName
	description?: string
	provides?: [...#Provision]
	requires?: [...(#Name | #Requirement)]
	claims?: [...(#Name | #Claim)]
	capabilities?: [...#Capability]
	settings?: {[#SettingName]: #Setting} @key("a setting's name: lower-case letters, digits, dashes and underscores, starting with a letter")
	artifacts?: [#RepositoryName]: #Artifact
	resources?: [...#ModuleResource]
	secrets?: [#Name]:       #MachinePath
	"own-secrets"?: [#Name]: #MachinePath | #OwnSecret
	inputs?: [...#Input]
}

#Input:        =~"^[^/\\\\]" & !~"\\\\" & !~"(^|/)[.][.](/|$)" @expect("a path from the repository's root: relative, and without \"..\"")
#BuildSecret:  =~"^[A-Za-z0-9_][A-Za-z0-9_.-]{0,62}$"          @expect("the name of a build secret: at most 63 letters, digits, dashes, dots and underscores")
#BuildNetwork: "default" | "none"                              @expect("\"default\" or \"none\"")

#Provision: {
	name!:   #Name
	scope!:  "node" | "mesh" @expect("\"node\" (for the same node) or \"mesh\" (for every node)")
	port?:   #PortNumber
	host?:   #IP
	grants?: #MachinePath
}

#Requirement: {
	name!:     #Name
	optional?: bool
}

#Claim: #RoleClaim | #PortClaim | #DeviceClaim

#RoleClaim: role!: #Name

#PortClaim: port!: #PortNumber

#DeviceClaim: {
	device!:   #Name
	count?:    int & >=1 @expect("1 or more")
	topology?: #Name
}

#Setting: {
	type!:        "string" | "integer" | "number" | "boolean" @expect("one of string, integer, number and boolean")
	description?: string
	default?:     string | number | bool @expect("a value of the setting's type")
	minimum?:     number
	maximum?:     number
	enum?: [...string]
}

#Artifact: #Image | #Bundle | #ArchiveArtifact | #UpstreamArtifact

#Image: {
	kind!:       "image"
	dockerfile!: #SourcePath
	context?:    #SourcePath
	args?: [string]: string
	target?: #Text
	platforms?: [...#Platform]
	secrets?: [...#BuildSecret]
	network?: #BuildNetwork
}

#Bundle: {
	kind!:     "bundle"
	path!:     #SourcePath
	language?: "go" | "node" | "rust" | "python" @expect("one of go, node, rust and python")
	package?:  #InnerPath
	base?:     #RepositoryName
	entrypoint?: [...#Text]
	cgo?: bool
	files?: [...#InnerPath]
	secrets?: [...#BuildSecret]
	network?: #BuildNetwork
}

#ArchiveArtifact: {
	kind!: "archive"
	path!: #SourcePath
}

#UpstreamArtifact: {
	kind!:      "upstream"
	reference!: #Upstream
	platforms?: [...#Platform]
}

#OwnSecret: {
	path?:       #MachinePath
	owner?:      #Owner
	mode?:       #Mode
	given?:      bool
	"key-pair"?: "x25519" @expect("x25519, the one kind of key pair there is")
}

#ModuleResource: #Directory | #ModuleFile | #ModuleArchive | #ModuleContainer | #Service

#ModuleFile: {
	id!:   #ID
	type!: "file"
	after?: [...#ID]
	path!:    #MachinePath
	mode?:    #Mode
	owner?:   #Owner
	content!: string
}

#ModuleArchive: {
	id!:   #ID
	type!: "archive"
	after?: [...#ID]
	path!:     #MachinePath
	strip?:    #Count
	artifact!: #RepositoryName

	"sync-to"?: #MachinePath
}

#ModuleContainer: {
	id!:   #ID
	type!: "container"
	after?: [...#ID]
	command?: [...string]
	entrypoint?: [...string]
	env?: {[#Variable]: string} @key("the name of an environment variable")
	"env-files"?: [...#MachinePath]
	mounts?: [...#Mount]
	ports?: [...#Port]
	networks?: [...#Text]
	dns?: [...#Text]
	devices?: [...#Text]
	limits?: #Limits
	user?:   string
	capabilities?: [...#LinuxCapability]
	"read-only"?:    bool
	restart?:        #Restart
	"stop-signal"?:  #StopSignal
	"stop-timeout"?: #Count
	health?:         #Health
	labels?: {[=~"."]: string} @key("a label's name")
	files?: [...#ModuleContainerFile]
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
	artifact!: #RepositoryName
}

#ModuleContainerFile: {
	target!:  #MachinePath
	source?:  #SourcePath
	content?: string
	mode?:    #Mode
	owner?:   #Owner
}
