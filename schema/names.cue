package schema

// The values the documents share. @expect completes the sentence "must be …".

#Name:           =~"^[a-z][a-z0-9-]{0,62}$"                                                                           @expect("a name: lower-case letters, digits and dashes, starting with a letter, at most 63 of them")
#RepositoryName: =~"^[a-z]([a-z0-9-]{0,61}[a-z0-9])?$"                                                                @expect("a name: lower-case letters, digits and dashes, starting with a letter, ending with a letter or digit, at most 63 of them")
#SettingName:    =~"^[a-z][a-z0-9_-]{0,62}$"                                                                          @expect("a setting's name: lower-case letters, digits, dashes and underscores, starting with a letter")
#Text:           =~"."                                                                                                @expect("a text that is not empty")
#PortNumber:     int & >=1 & <=65535                                                                                  @expect("a port, from 1 to 65535")
#Count:          int & >=0                                                                                            @expect("0 or more")
#Digest:         =~"^sha256:[0-9a-f]{64}$"                                                                            @expect("a digest: sha256: and 64 hex digits")
#Hash:           =~"^[0-9a-f]{40}$"                                                                                   @expect("a git hash: 40 hex digits")
#Version:        1                                                                                                    @expect("1, the schema version read here")
#Base64:         =~"^[A-Za-z0-9+/]*={0,2}$"                                                                           @expect("base64")
#Time:           =~"^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}([.][0-9]{1,9})?(Z|[+-][0-9]{2}:[0-9]{2})$" @expect("a time such as 2026-01-31T12:00:00Z")
#Platform:       =~"^[a-z0-9]+/[a-z0-9_]+(/[a-z0-9]+)?$"                                                              @expect("a platform such as linux/amd64")
#Capability:     =~"^[a-z][a-z0-9.:/_-]{0,127}$"                                                                      @expect("a capability such as container-runtime")

#IP: =~"^([0-9]{1,3}([.][0-9]{1,3}){3}|[0-9a-fA-F:]*:[0-9a-fA-F:.]*)$" @expect("an IP address")

// A path on the machine; a setting may be what it starts with.
#MachinePath: =~"^(/|[$][{])" & !~"(^|/)[.][.]?(/|$)" & !~"//" & !~"./$" @expect("an absolute path on the machine, written plainly: no \"..\", no \"//\", no slash at the end")

// A path inside the module.
#InnerPath: =~"^[^/\\\\]" & !~"\\\\" & !~"(^|/)[.][.](/|$)" @expect("a path inside the module: relative, and without \"..\"")

// A path from the module's directory. It may leave the module only if the module has inputs,
// which Go code checks.
#SourcePath: =~"^[^/\\\\]" & !~"\\\\" @expect("a path inside the module: relative, and without \"..\"")

// An upstream image. A port is no tag, so the tag is looked for after the last slash.
#Upstream: =~"^([A-Za-z0-9.-]+(:[0-9]+)?/)?[a-z0-9]+([._/-]+[a-z0-9]+)*(:[A-Za-z0-9_][A-Za-z0-9_.-]{0,127})?(@sha256:[0-9a-f]{64})?$" & =~"(:[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}|@sha256:[0-9a-f]{64})$" @expect("an image with a tag or a digest, such as docker.io/library/postgres:16.4 (the number after a registry's host is a port, not a tag)")

// A built image: a repository by digest.
#PinnedImage: =~"^[^@ ]+@sha256:[0-9a-f]{64}$" @expect("an image by digest: <registry>/<repository>@sha256:<64 hex digits>")

#Sealed: {
	recipient!: #Digest
	info!:      string
	data!:      #Base64
}
