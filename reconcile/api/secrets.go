package api

import "time"

// SecretGiveIn sets the value of a module's secret. The value is sent once, over TLS, and sealed before it is stored.
type SecretGiveIn struct {
	Module string `json:"module"`
	Name   string `json:"name"`  // a secret that the module declares with "given": true
	Node   string `json:"node"`  // the node that gets the value; empty for a shared secret
	Value  []byte `json:"value"` // at most 64 KiB
	// Previews gives the value to all of the module's previews, present and future, instead of to the module. Node must be empty.
	Previews bool `json:"previews,omitempty"`
}

// SecretRemoveIn selects the secret to delete.
type SecretRemoveIn struct {
	Module string `json:"module"`
	Name   string `json:"name"` // one of the module's own secrets
	// Previews deletes the value that the module's future previews would get instead. The present ones keep theirs.
	Previews bool `json:"previews,omitempty"`
}

// SecretRotateIn selects the secret to rotate.
type SecretRotateIn struct {
	Module string `json:"module"`
	// Name is one of the module's own secrets, or a service that the module requires, such as postgresql. In the second
	// case, the module's credential for that service is rotated.
	Name string `json:"name"`
	Node string `json:"node"` // empty selects all of the module's nodes
}

// SecretRotateOut is the result of a rotation.
type SecretRotateOut struct {
	Nodes []string `json:"nodes"` // nodes that need a push to receive the new value
	// Next is the command that puts the new value into use, if deploying the module is not enough.
	Next string `json:"next,omitempty"`
}

// SecretInfo describes a secret without its value.
type SecretInfo struct {
	Node     string    `json:"node"` // empty for a shared secret
	Module   string    `json:"module"`
	Name     string    `json:"name"`               // name of the secret or, if Provider is set, of the service
	Origin   string    `json:"origin"`             // "generated", or "given" by an operator
	Made     time.Time `json:"made"`               // when the value was stored
	Usable   bool      `json:"usable"`             // whether the secret is sealed to the node's current key, so that the node can decrypt it
	Provider string    `json:"provider,omitempty"` // for a credential to another module's service, that module@node
}

// SecretListOut lists secrets by node, module and name.
type SecretListOut struct {
	Secrets []SecretInfo `json:"secrets"`
}
