package schema

#Job: {
	schema!:     #Version
	id!:         #Text
	repository!: #Text
	path!:       #TreePath
	ref?:        #Text
	module?:     #Name
	credentials?: [#Name]: #Sealed
	verify?:     bool
	recipe?:     string
	deadline?:   #Time
	current?:    #CurrentManifest
	noCache?:    bool
	access?: [#Name]: #Sealed
	platforms?: [...#Platform]
}

// One spelling alone: a result is believed when it is of the very path that was asked for.
#TreePath: string & !~"(^|/)[.]{0,2}/" & !~"./[.]{0,2}$" & !~"^[.]{1,2}$" @expect("a path inside the repository: relative, without \"..\", \".\" or a slash too many, \"\" for its root")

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
	reason!:  =~"^[A-Z][A-Za-z0-9]*$" @expect("a constant such as RepositoryUnreachable")
	message!: string
	remedy?:  string
}
