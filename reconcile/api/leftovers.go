package api

// OperatorLeftovers lists what an operator has created or read that outlasts its access. It requires an administrator, and also
// works for an operator that was removed.
var OperatorLeftovers = Call[OperatorRef, LeftoversOut]{"operators", "leftovers", "mesh:iam:write", Query}

// LeftoversOut lists an operator's leftovers, grouped by kind.
type LeftoversOut struct {
	Exists    bool       `json:"exists"`    // false once the operator was removed
	Leftovers []Leftover `json:"leftovers"` // what to review
}

// Leftover is something to review when an operator leaves.
type Leftover struct {
	// Kind is invitation, operator, role, webhook, snapshot, variable, secret, repository, registry, route, database or backup.
	Kind    string `json:"kind"`
	Name    string `json:"name"`          // of the object, or of its module
	Message string `json:"message"`       // what the operator did
	Fix     string `json:"fix,omitempty"` // how to end or replace it; empty if removing the operator ends it
}
