package schema

#Manifest: {
	schema!:      #Version
	module!:      #RepositoryName
	description?: string
	provides?: [...#Provision]
	requires?: [...#Requirement]
	claims?: [...#Claim]
	capabilities?: [...#Capability]
	settings?: {[#SettingName]: #Setting} @key("a setting name of up to 63 lower-case letters, digits, dashes and underscores, starting with a letter")
	resources?: [...#ManifestResource]
	secrets?: [#Name]:       #MachinePath
	"own-secrets"?: [#Name]: #OwnSecret
	inputs?: [...#Input]
	"build-variables"?: [...#BuildVariable]
	procfile?:         #Procfile
	"restore-points"?: #RestorePoints
	soak?:             #Soak
	variableIds?: [string]: #Text
	compose?: #BuiltCompose
	url?:     #Text
	source!: #Source
	artifacts?: {[#RepositoryName]: #Built} @key("an artifact name of up to 63 lower-case letters, digits and dashes, starting with a letter")
	recipe!: #Digest
	profiles?: [#Name]: #BuiltProfile
}

#BuiltProfile: {
	image!:        #PinnedImage
	disk!:         #DiskImage
	"cloud-init"?: string
	labels?: {[=~"."]: string} @key("a label name")
	steps?: [...#Text]
}

#DiskImage: {
	path!:   =~"^/disk/." @expect("a path in /disk")
	format!: "raw" | "qcow2" @expect("\"raw\" or \"qcow2\"")
	size!:   #Count
	digest!: #Digest
	layer!:  #Digest
}

#BuiltCompose: {
	"env-files"?: [string]: [...string]
	guards?: [...#ProxyGuard]
}

#ProxyGuard: {
	container!: string
	source!:    string
	host?:      string
	path!:      string
	"open-hosts"?: [...string]
	flags?: string
}

#Source: {
	repository!: #Text
	path!:       string & !~"^/" & !~"(^|/)[.][.](/|$)" @expect("a relative path in the repository (\"\" for the root)")
	ref!:        =~"^refs/."                            @expect("a full ref such as refs/heads/main")
	commit!:     #Hash
	tree!:       #Hash

	environment?: #RepositoryName
}

#Built: {
	kind!:      "image" | "bundle" | "archive" | "upstream" @expect("one of image, bundle, archive and upstream")
	digest!:    #Digest
	size!:      #Count
	mediaType!: #Text
	platforms?: [...#Platform]
	language?:  "go" | "node" | "rust" | "python" @expect("one of go, node, rust and python")
	toolchain?: #Text
	server?:    #Digest
	image?:    #Digest
	upstream?: #BuiltUpstream
	bases?: {[#Text]: #Digest} @key("an image reference")
	variants?: {[#Platform]: #Variant} @key("a platform such as linux/amd64")
}

#Variant: {
	digest!: #Digest
	size!:   #Count
	image?:  #Digest
}

#BuiltUpstream: {
	reference!: #Upstream
	digest!:    #Digest
}

#ManifestResource: #Directory | #ModuleFile | #Archive | #Container | #JobResource | #Service
