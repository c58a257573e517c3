package api

import "time"

// BuilderIssueOut says which account was made; nothing secret.
type BuilderIssueOut struct {
	Node    string `json:"node"`
	Account string `json:"account"`
}

// Builder is a node's builder. Connected: it consumes the queue at this moment.
type Builder struct {
	Node      string    `json:"node"`
	Account   string    `json:"account"`
	Connected bool      `json:"connected"`
	LastBuild time.Time `json:"lastBuild,omitzero"`
	// Key is the fingerprint of what is sealed to it alone, such as private repositories'
	// credentials; "" of one that was issued before builders had keys.
	Key string `json:"key,omitempty"`
	// Outdated is set for a connected builder that is too old for some jobs.
	Outdated bool `json:"outdated,omitempty"`
}

// BuilderListOut lists builders by node.
type BuilderListOut struct {
	Builders []Builder `json:"builders"`
}
