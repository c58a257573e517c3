package api

import "time"

// NodeHistoryIn requests a node's newest generations. Limit defaults to 20.
type NodeHistoryIn struct {
	Node  string `json:"node"`
	Limit int    `json:"limit,omitempty"`
}

// NodeHistoryOut lists the declarations pushed to a node, newest first.
type NodeHistoryOut struct {
	Node        string       `json:"node"`
	Generations []Generation `json:"generations"`
}

// Generation is a pushed declaration and its outcome. State is "pushed" until the node reports "applied",
// "failed", "rolled-back" or "refused". It is "superseded" if a newer declaration was pushed before the node
// reported.
type Generation struct {
	Generation int64     `json:"generation"`
	Hash       string    `json:"hash"`
	PushedAt   time.Time `json:"pushedAt"`
	PushedBy   string    `json:"pushedBy"`
	// Changes lists the modules whose manifest differs from the previous stored generation. Changes to
	// settings, secrets and other parts of the declaration are not listed.
	Changes      []ModuleChange `json:"changes"`
	State        string         `json:"state"`
	Cause        string         `json:"cause,omitempty"`
	SettledAt    time.Time      `json:"settledAt,omitzero"`
	RolledBackTo int64          `json:"rolledBackTo,omitempty"` // for a rollback, the earlier generation that it restored
}

// ModuleChange holds a module's manifest digest before and after a push. An empty digest means the module was
// not on the node.
type ModuleChange struct {
	Module string `json:"module"`
	From   string `json:"from,omitempty"`
	To     string `json:"to,omitempty"`
}

// String describes the change for display.
func (c ModuleChange) String() string {
	switch {
	case c.From == "":
		return c.Module + " " + Short(c.To) + " added"
	case c.To == "":
		return c.Module + " " + Short(c.From) + " removed"
	}
	return c.Module + " " + Short(c.From) + " -> " + Short(c.To)
}

// RollbackIn is a request to restore a node's assignments from an earlier push. The To field is that push's
// generation number. Zero selects the last applied push whose assignments differ from the current ones. Hash
// identifies the rollback plan that the operator reviewed.
type RollbackIn struct {
	Node string `json:"node"`
	To   int64  `json:"to,omitempty"`
	Hash string `json:"hash,omitempty"`
}

// RollbackPlan lists the changes that a rollback would make on a node.
type RollbackPlan struct {
	To       int64     `json:"to"`
	PushedAt time.Time `json:"pushedAt"` // when the generation to restore was originally pushed
	PushedBy string    `json:"pushedBy"`
	Plan     NodePlan  `json:"plan"`
}
