package api

import "time"

// NodeHistoryIn requests a node's newest generations.
type NodeHistoryIn struct {
	Node  string `json:"node"`
	Limit int    `json:"limit,omitempty"` // maximum number of generations; default 20
}

// NodeHistoryOut lists the declarations pushed to a node, newest first.
type NodeHistoryOut struct {
	Node        string       `json:"node"`
	Generations []Generation `json:"generations"`
}

// Generation is a pushed declaration and its outcome.
type Generation struct {
	Generation int64     `json:"generation"`
	Hash       string    `json:"hash"` // hash of the declaration
	PushedAt   time.Time `json:"pushedAt"`
	PushedBy   string    `json:"pushedBy"`
	// Changes lists the modules whose manifest differs from the previous stored generation. Changes to
	// settings, secrets and other parts of the declaration are not listed.
	Changes []ModuleChange `json:"changes"`
	// State is "pushed" until the node reports "applied", "failed", "rolled-back" or "refused". It is "superseded" if a
	// newer declaration was pushed before the node reported.
	State        string    `json:"state"`
	Cause        string    `json:"cause,omitempty"`        // why the node did not apply it
	SettledAt    time.Time `json:"settledAt,omitzero"`     // when the node's result was recorded
	RolledBackTo int64     `json:"rolledBackTo,omitempty"` // for a rollback, the earlier generation that it restored
}

// ModuleChange holds a module's manifest digest before and after a push.
type ModuleChange struct {
	Module string `json:"module"`
	From   string `json:"from,omitempty"` // empty if the push added the module
	To     string `json:"to,omitempty"`   // empty if the push removed the module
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

// RollbackIn is a request to restore a node's assignments from an earlier push.
type RollbackIn struct {
	Node string `json:"node"`
	// To is that push's generation. Zero selects the last applied push whose assignments differ from the current ones.
	To   int64  `json:"to,omitempty"`
	Hash string `json:"hash,omitempty"` // hash of the reviewed plan; a rollback requires it, and a plan ignores it
}

// RollbackPlan lists the changes that a rollback would make on a node.
type RollbackPlan struct {
	To       int64     `json:"to"`       // the generation to restore
	PushedAt time.Time `json:"pushedAt"` // when the generation to restore was originally pushed
	PushedBy string    `json:"pushedBy"`
	Plan     NodePlan  `json:"plan"`
}
