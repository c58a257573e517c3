package api

// Methods for the keys that must have signed external images.
var (
	// RegistryTrust makes builds require a cosign signature on the images under a prefix, or adds a key for that prefix.
	RegistryTrust = Call[RegistryTrustIn, RegistryTrustOut]{"registries", "trust", "mesh:registries:trust", Mutation}
	// RegistryUntrust removes a prefix's rule, or one of its keys.
	RegistryUntrust = Call[RegistryUntrustIn, RegistryTrustOut]{"registries", "untrust", "mesh:registries:trust", Mutation}
	// RegistrySigners lists the trusted keys.
	RegistrySigners = Call[None, RegistrySignersOut]{"registries", "signers", "mesh:registries:read", Query}
)

// RegistryTrustIn names a key that may sign the images under a prefix.
type RegistryTrustIn struct {
	Prefix string `json:"prefix"` // HOST[/PATH]
	Key    string `json:"key"`    // a public key in PEM format
}

// RegistryUntrustIn names the rule or key to remove.
type RegistryUntrustIn struct {
	Prefix      string `json:"prefix"`                // HOST[/PATH]
	Fingerprint string `json:"fingerprint,omitempty"` // remove only this key, which must not be the last
}

// RegistryTrustOut describes a prefix's rule after a change.
type RegistryTrustOut struct {
	Prefix  string   `json:"prefix"`            // in canonical form
	Keys    int      `json:"keys"`              // the number of its keys; 0 if the rule was removed
	Modules []string `json:"modules,omitempty"` // those whose current build has an upstream or base image under the rule
}

// RegistrySignersOut lists the trusted keys.
type RegistrySignersOut struct {
	Signers []ImageSigner `json:"signers"` // sorted by prefix
}

// ImageSigner is a key that may sign the images under a prefix.
type ImageSigner struct {
	Prefix      string `json:"prefix"`      // HOST[/PATH]
	Fingerprint string `json:"fingerprint"` // SHA-256 of the key in DER format
	Key         string `json:"key"`         // in PEM format
}
