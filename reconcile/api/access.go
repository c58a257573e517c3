package api

import "time"

// RegistryLoginIn is a credential for an external image registry.
type RegistryLoginIn struct {
	Host     string `json:"host"`     // HOST or HOST:PORT of the registry, such as ghcr.io
	User     string `json:"user"`     // at most 255 bytes, without a colon
	Password string `json:"password"` // password or token, at most 64 KiB
}

// RegistryHostRef names an external image registry.
type RegistryHostRef struct {
	Host string `json:"host"` // HOST or HOST:PORT of the registry, such as ghcr.io
}

// RegistryMirrorIn sets the mirror of an external registry. Image pulls try the mirror first.
type RegistryMirrorIn struct {
	Host   string `json:"host"`   // HOST or HOST:PORT of the external registry
	Mirror string `json:"mirror"` // HOST[:PORT][/PREFIX]; empty removes the mirror
}

// RegistryHost is an external image registry for which a login or a mirror is configured.
type RegistryHost struct {
	Host   string `json:"host"`             // HOST or HOST:PORT
	User   string `json:"user,omitempty"`   // user name of the login, if there is one
	Mirror string `json:"mirror,omitempty"` // HOST[:PORT][/PREFIX] of the mirror, if there is one
}

// RegistryHostsOut lists external image registries, sorted by hostname.
type RegistryHostsOut struct {
	Hosts []RegistryHost `json:"hosts"`
}

// BuildSecretIn grants a secret to the builds of a watched repository.
type BuildSecretIn struct {
	URL   string `json:"url"`   // URL of a watched repository
	Name  string `json:"name"`  // up to 63 letters, digits, dots, dashes and underscores
	Value []byte `json:"value"` // at most 64 KiB, and 128 KiB for all secrets of the repository or environment
	// Environment, if set, is the environment that has the secret, instead of the repository's own ref.
	Environment string `json:"environment,omitempty"`
}

// BuildSecretRef names a build secret.
type BuildSecretRef struct {
	URL  string `json:"url"`  // URL of a watched repository
	Name string `json:"name"` // name of the secret
	// Environment, if set, is the environment that has the secret, instead of the repository's own ref.
	Environment string `json:"environment,omitempty"`
}

// BuildSecret describes a build secret without its value.
type BuildSecret struct {
	Name  string    `json:"name"`  // name of the secret
	SetBy string    `json:"setBy"` // operator who last set the value
	Set   time.Time `json:"set"`   // when the value was last set
	// Environment, if set, is the environment that has the secret, instead of the repository's own ref.
	Environment string `json:"environment,omitempty"`
}

// BuildSecretsOut lists a repository's build secrets by name.
type BuildSecretsOut struct {
	Secrets []BuildSecret `json:"secrets"`
}
