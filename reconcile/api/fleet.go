package api

import "time"

// FleetDriftOut lists, by name, the nodes that differed from their last pushed declaration at the most recent
// check.
type FleetDriftOut struct {
	Nodes []Drift `json:"nodes"`
}

// Drift describes how a node differs from its last pushed declaration, and since when.
type Drift struct {
	Node  string    `json:"node"`
	What  string    `json:"what"`  // how the node differs
	Since time.Time `json:"since"` // when the difference was first found
}
