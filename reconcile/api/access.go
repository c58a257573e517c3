package api

import "time"

// RegistryLoginIn is a credential for an external image registry.
type RegistryLoginIn struct {
	Host     string `json:"host"`
	User     string `json:"user"`
	Password string `json:"password"`
}

// RegistryHostRef names an external image registry.
type RegistryHostRef struct {
	Host string `json:"host"`
}

// RegistryMirrorIn sets the mirror for the external registry Host. Image pulls try the mirror first. Mirror
// has the form HOST[:PORT][/PREFIX], or is empty to remove the mirror.
type RegistryMirrorIn struct {
	Host   string `json:"host"`
	Mirror string `json:"mirror"`
}

// RegistryHost is an external image registry for which a login or a mirror is configured.
type RegistryHost struct {
	Host   string `json:"host"`
	User   string `json:"user,omitempty"`
	Mirror string `json:"mirror,omitempty"`
}

// RegistryHostsOut lists external image registries, sorted by hostname.
type RegistryHostsOut struct {
	Hosts []RegistryHost `json:"hosts"`
}

// BuildSecretIn grants a secret to the builds of a watched repository.
type BuildSecretIn struct {
	URL   string `json:"url"`
	Name  string `json:"name"`
	Value []byte `json:"value"`
	// Environment, if set, is the environment that has the secret, instead of the repository's own ref.
	Environment string `json:"environment,omitempty"`
}

// BuildSecretRef names a build secret.
type BuildSecretRef struct {
	URL  string `json:"url"`
	Name string `json:"name"`
	// Environment, if set, is the environment that has the secret, instead of the repository's own ref.
	Environment string `json:"environment,omitempty"`
}

// BuildSecret describes a build secret without its value.
type BuildSecret struct {
	Name  string    `json:"name"`
	SetBy string    `json:"setBy"`
	Set   time.Time `json:"set"`
	// Environment, if set, is the environment that has the secret, instead of the repository's own ref.
	Environment string `json:"environment,omitempty"`
}

// BuildSecretsOut lists a repository's build secrets by name.
type BuildSecretsOut struct {
	Secrets []BuildSecret `json:"secrets"`
}
