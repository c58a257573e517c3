package schema

// This file defines the value formats that all documents share.
//
// In every file, @expect completes the error message "must be …", and @key completes "KEY is not …". The comment
// above an object or field is its description in the JSON Schemas and in docs/reference; run `make generate`
// after changing one.

#Name: =~"^[a-z][a-z0-9-]{0,62}$" @expect("a name of up to 63 lower-case letters, digits and dashes, starting with a letter")

#RepositoryName: =~"^[a-z]([a-z0-9-]{0,61}[a-z0-9])?$" @expect("a name of up to 63 lower-case letters, digits and dashes, starting with a letter and not ending with a dash")

#SettingName: =~"^[a-z][a-z0-9_-]{0,62}$" @expect("a setting name of up to 63 lower-case letters, digits, dashes and underscores, starting with a letter")

#Text: =~"." @expect("a non-empty string")

#PortNumber: int & >=1 & <=65535 @expect("a port from 1 to 65535")

#Count: int & >=0 @expect("0 or more")

#Digest: =~"^sha256:[0-9a-f]{64}$" @expect("a digest: sha256: followed by 64 hex digits")

#Hash: =~"^[0-9a-f]{40}$" @expect("a Git hash of 40 hex digits")

#Version: 1 @expect("1, the supported schema version")

#Base64: =~"^[A-Za-z0-9+/]*={0,2}$" @expect("base64")

#Time: =~"^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}([.][0-9]{1,9})?(Z|[+-][0-9]{2}:[0-9]{2})$" @expect("a time such as 2026-01-31T12:00:00Z")

#Platform: =~"^[a-z0-9]+/[a-z0-9_]+(/[a-z0-9]+)?$" @expect("a platform such as linux/amd64")

#Capability: =~"^[a-z][a-z0-9.:/_-]{0,127}$" @expect("a capability such as container-runtime")

#IP: =~"^([0-9]{1,3}([.][0-9]{1,3}){3}|[0-9a-fA-F:]*:[0-9a-fA-F:.]*)$" @expect("an IP address")

// An absolute path. It may start with a substitution.
#MachinePath: =~"^(/|[$][{])" & !~"(^|/)[.][.]?(/|$)" & !~"//" & !~"./$" @expect("an absolute path without \".\" or \"..\" components, \"//\" or a trailing slash")

// A path inside the module.
#InnerPath: =~"^[^/\\\\]" & !~"\\\\" & !~"(^|/)[.][.](/|$)" @expect("a path inside the module: relative, and without \"..\"")

// A path relative to the module's directory. It may leave that directory only to reach the module's inputs.
#SourcePath: =~"^[^/\\\\]" & !~"\\\\" @expect("a path inside the module or its inputs, relative to the module's directory")

// An image reference. The tag must follow the last slash, so that a registry's port is not mistaken for one.
#Upstream: =~"^([A-Za-z0-9.-]+(:[0-9]+)?/)?[a-z0-9]+([._/-]+[a-z0-9]+)*(:[A-Za-z0-9_][A-Za-z0-9_.-]{0,127})?(@sha256:[0-9a-f]{64})?$" & =~"(:[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}|@sha256:[0-9a-f]{64})$" @expect("an image with a tag or a digest, such as docker.io/library/postgres:16.4 (the number after a registry's host is a port, not a tag)")

// A built image, pinned by digest.
#PinnedImage: =~"^[^@ ]+@sha256:[0-9a-f]{64}$" @expect("an image pinned by digest: <registry>/<repository>@sha256:<64 hex digits>")

#Sealed: {
	recipient!: #Digest
	info!:      string
	data!:      #Base64
}
