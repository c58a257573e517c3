package api

import "time"

// BuilderIssueOut names the broker account created for a builder. It contains no secrets.
type BuilderIssueOut struct {
	Node    string `json:"node"`
	Account string `json:"account"` // name of the broker account
}

// Builder describes the builder on a node.
type Builder struct {
	Node      string    `json:"node"`
	Account   string    `json:"account"`            // name of its broker account
	Connected bool      `json:"connected"`          // it is consuming the build queue
	LastBuild time.Time `json:"lastBuild,omitzero"` // time of its latest build
	// Key is the fingerprint of the builder's public key. Secrets such as repository credentials are
	// encrypted to that key. Key is empty for accounts created before Mesh had builder keys.
	Key string `json:"key,omitempty"`
	// Outdated is set if the builder is connected but of another release, so that it builds only Mesh's upgrade.
	Outdated bool `json:"outdated,omitempty"`
	// ConnectionUnknown is set if the broker failed to list its connections. Connected is then false.
	ConnectionUnknown bool `json:"connectionUnknown,omitempty"`
}

// BuilderListOut lists the mesh's builders.
type BuilderListOut struct {
	Builders []Builder `json:"builders"`
}
