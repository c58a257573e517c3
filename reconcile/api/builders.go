package api

import "time"

// BuilderIssueOut names the broker account created for a builder. It contains no secrets.
type BuilderIssueOut struct {
	Node    string `json:"node"`
	Account string `json:"account"`
}

// Builder describes the builder on a node. Connected reports whether it is consuming the build queue.
type Builder struct {
	Node      string    `json:"node"`
	Account   string    `json:"account"`
	Connected bool      `json:"connected"`
	LastBuild time.Time `json:"lastBuild,omitzero"`
	// Key is the fingerprint of the builder's sealing key, to which secrets such as repository credentials
	// are encrypted. It is empty for builders issued by releases without builder keys.
	Key string `json:"key,omitempty"`
	// Outdated is set for a connected builder that is too old for some jobs.
	Outdated bool `json:"outdated,omitempty"`
}

// BuilderListOut lists builders by node.
type BuilderListOut struct {
	Builders []Builder `json:"builders"`
}
