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
}

#HostSection: {
	config!: {[string]: _}
	telemetry!: {[string]: _}
	access!: {[string]: _}
}

#DeclaredResource: #Directory | #File | #Archive | #Container | #Service

// What the types of resource have in every document. Ids are "<id>" in module.json and
// manifest and "<module>/<id>" in a declaration.

#ID: =~"^[a-z][a-z0-9-]{0,62}(/[a-z0-9][a-z0-9._/-]{0,254})?$" @expect("an id: lower-case letters, digits and dashes, starting with a letter, at most 63 of them (in a declaration: <module>/<id>)")

#Mode:  =~"^0?[0-7]{3,4}$"                               @expect("an octal mode such as \"0644\"")
#Owner: =~"^[A-Za-z0-9_$][^: ]*(:[A-Za-z0-9_$][^: ]*)?$" @expect("a user, or user:group, by name or number")

#Directory: {
	id!:   #ID
	type!: "directory"
	after?: [...#ID]
	path!:  #MachinePath
	mode?:  #Mode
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
	labels?: {[=~"."]: string} @key("a label's name")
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
	secrets?: [string]: #Sealed
	image!: #PinnedImage
}

#Service: {
	id!:   #ID
	type!: "service"
	after?: [...#ID]
	exec!: #MachinePath
	args?: [...string]
	env?: {[#Variable]: string} @key("the name of an environment variable")
	user?:      string
	directory?: #MachinePath
	restart?:   #Restart
	"restart-on"?: [...#ID]
	"stop-signal"?:  #StopSignal
	"stop-timeout"?: #Count
	health?:         #Health
}

#Variable:        =~"^[A-Za-z_][A-Za-z0-9_.-]*$" @expect("the name of an environment variable")
#StopSignal:      =~"^[A-Z0-9+-]+$" @expect("a signal such as SIGTERM")
#Restart:         "always" | "on-failure" | "no" @expect("one of \"always\", \"on-failure\" and \"no\"")
#LinuxCapability: =~"^(CAP_)?[A-Z][A-Z_]*$"      @expect("a Linux capability such as NET_ADMIN")

#Mount: {
	source?:      #MachinePath
	volume?:      =~"^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$" @expect("a volume name: at most 63 letters, digits, dashes, dots and underscores, starting with a letter or digit")
	target!:      #MachinePath
	"read-only"?: bool
	disposable?:  bool
	create?:      bool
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

#Ulimit: {
	soft!: #LimitValue
	hard!: #LimitValue
}

#Port: {
	container!: #PortNumber
	host?:      int & >=0 & <=65535 @expect("a port, from 1 to 65535, or 0 for the container's")
	address?:   string
	protocol?:  "tcp" | "udp" @expect("\"tcp\" or \"udp\"")
}

#Limits: {
	memory?: #Count
	cpus?:   number & >=0 @expect("0 or more")
	pids?:   #Count
}

#HTTPStatus: int & >=100 & <=599 @expect("the code of an HTTP answer, from 100 to 599")

#Health: {
	http?: =~"^(https?://|[$][{])" @expect("an http or https URL")
	tcp?:  =~":"                   @expect("host:port")
	exec?: [...string]
	status?: [...#HTTPStatus]
	interval?: #Count
	window?:   #Count
	timeout?:  #Count
	path?:     =~"^(/|[$][{])" @expect("an HTTP path such as /up")
	port?:     #PortNumber
	disable?:  bool
}
