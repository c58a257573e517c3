package api

import "time"

// SecretGiveIn sets the value of a module's secret on a node. The value is sent once, over TLS, and sealed
// before it is stored. Node is empty for a shared secret.
type SecretGiveIn struct {
	Module string `json:"module"`
	Name   string `json:"name"`
	Node   string `json:"node"`
	Value  []byte `json:"value"`
}

// SecretRotateIn selects the secret to rotate. Name is one of the module's own secrets, or a service that the
// module requires, such as postgresql. In the second case, the module's credential for that service is
// rotated. An empty Node selects all of the module's nodes.
type SecretRotateIn struct {
	Module string `json:"module"`
	Name   string `json:"name"`
	Node   string `json:"node"`
}

// SecretRotateOut lists the nodes that need a push to receive the new value.
type SecretRotateOut struct {
	Nodes []string `json:"nodes"`
}

// SecretInfo describes a secret without its value. Origin is "generated" or "given" (set by an operator).
// Node is empty for a shared secret.
//
// Provider is set only for a credential to another module's service. It has the form module@node, such as
// postgres@n1. Name is then the name of the service.
type SecretInfo struct {
	Node     string    `json:"node"`
	Module   string    `json:"module"`
	Name     string    `json:"name"`
	Origin   string    `json:"origin"`
	Made     time.Time `json:"made"`
	Usable   bool      `json:"usable"` // whether the secret is sealed to the node's current key, so that the node can decrypt it
	Provider string    `json:"provider,omitempty"`
}

// SecretListOut lists secrets by node, module and name.
type SecretListOut struct {
	Secrets []SecretInfo `json:"secrets"`
}
