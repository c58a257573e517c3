package schema

#Job: {
	schema!:     #Version
	id!:         #Text
	repository!: #Text
	path!:       #TreePath
	ref?:        #Text
	module?:     #Name
	protocol?:   #Count
	credentials?: [#Name]: #Sealed
	verify?:     bool
	recipe?:     string
	deadline?:   #Time
	current?:    #CurrentManifest
	noCache?:    bool
	access?: [#Name]: #Sealed
	platforms?: [...#Platform]
	environment?: #RepositoryName
	targets?:     #Targets
	generated?: [string]: string
	url?: #Text
	toolchains?: {[#Text]: #Digest} @key("an image reference")
	images?: [...#UsedImage]
	updateImages?: bool
	trust?: {[#Text]: [...string]} @key("a prefix of image names")
	candidate?:  bool
	reportBase?: bool
	promote?:    #Promotion
}

#Promotion: {
	environment!: #RepositoryName
	digest!:      #Digest
	provenance?:  #Digest
	toolchains?: {[#Text]: #Digest} @key("an image reference")
	variableIds?: [string]: string
}

#UsedImage: {
	artifact!:  #Text
	reference!: #Text
	digest!:    #Digest
	onRequest?: bool
	noVolumes?: bool
}

#ImageFacts: {
	volumes?: [...string]
	onRequest?: bool
}

#Targets: {
	required!: [#Platform, ...#Platform]
	optional?: [...#Platform]
	native?: bool
	declined?: [#Name]: #Count
}

// A path in canonical form, because the controller accepts a result only if its path equals the job's.
#TreePath: string & !~"(^|/)[.]{0,2}/" & !~"./[.]{0,2}$" & !~"^[.]{1,2}$" @expect("a relative path in the repository without \".\" or \"..\" components or extra slashes (\"\" for the root)")

#CurrentManifest: {
	digest!: #Digest
	tree!:   #Hash
	recipe!: string
}

#Result: {
	schema!:     #Version
	id!:         #Text
	outcome!:    "built" | "unchanged" | "failed" | "cancelled" | "refused" @expect("one of built, unchanged, failed, cancelled and refused")
	repository!: string
	path!:       string
	ref?:        string
	module?:     string
	commit?:     #Hash
	tree?:       #Hash
	digest?:     #Digest
	manifest?:   #Manifest
	phases?: [...#PhaseTime]
	provenance?: #Digest
	toolchains?: {[#Text]: #Digest} @key("an image reference")
	images?: [string]: #ImageFacts
	tags?: {[#Text]: #Digest} @key("an image reference")
	variables?: [...string]
	reproducible?: [string]: #Reproduction
	log?:     string
	error?:   #BuildError
	builder!: #Text
	started!: #Time
	ended!:   #Time
}

#Reproduction: {
	same!:       bool
	difference?: string
}

#PhaseTime: {
	phase!:    "clone" | "read" | "plan" | "build" | "verify" | "publish" | "announce" @expect("one of clone, read, plan, build, verify, publish and announce")
	artifact?: string
	millis!:   #Count
}

#BuildError: {
	reason!:  =~"^[A-Z][A-Za-z0-9]*$" @expect("a reason code such as RepositoryUnreachable")
	message!: string
	remedy?:  string
	base?:    string
}
