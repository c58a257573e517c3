package placement

import (
	"context"
	"fmt"
	"slices"
)

// Hooks holds the callbacks of a scheduler plugin. Only ID is required. Filters, scorers and device pickers
// must not block, and must return the same result for the same request and node.
type Hooks struct {
	ID string
	// Admit returns an error to reject a request. It is called once, in the requester's transaction. Moving
	// the reservation to another node does not call it again.
	Admit   func(context.Context, Request, Admission) error
	Filters []Filter
	Scorers []Scorer
	// PreferAllocation lets the plugin choose which of a node's free devices to book. If several pickers
	// handle the same device class, the first non-nil result is used.
	PreferAllocation []Picker
}

// Admission tells an admission plugin who is requesting a reservation, and which permission authorised the
// call.
type Admission struct {
	Tenant       string
	Identity     string
	IdentityKind string
	SessionKind  string
	Agent        string // the extension acting on behalf of Identity, if any
	Delegation   string // "<operator> through <extension>" if an extension acts on behalf of an operator
	Action       string
	Resource     string // object that the action was authorised on, such as module/web
}

// The kinds of caller that can request a placement, as recorded in an [Admission].
const (
	IdentityOperator  = "operator"
	IdentityExtension = "extension" // an extension acting on its own behalf
	IdentityAgent     = "agent"     // an extension that acts for an operator
)

// The kinds of session in an [Admission].
const (
	SessionToken    = "token"
	SessionInternal = "internal" // an in-process call
)

// Filter rejects a node by returning a short, stable reason. It returns "" to accept the node.
type Filter struct {
	ID     string
	Filter func(Request, NodeView) (reason string)
}

// Scorer gives each node a score. Nodes are ranked by the weighted sum over all scorers. A NaN or infinite
// score rejects the node.
//
// Weight defaults to 1, and [Options.Weights] can override it.
type Scorer struct {
	ID     string
	Weight *float64
	Score  func(Request, NodeView) float64
}

// Weight returns a pointer to w for Scorer.Weight. Zero is a valid weight.
func Weight(w float64) *float64 { return &w }

// Picker chooses devices of one class on a node. Pick receives the free devices and must return exactly as
// many as were requested, or nil to leave the choice to the next picker. If it returns anything else, the
// scheduler rejects the node.
type Picker struct {
	Class string
	Pick  func(request DeviceRequest, free []Atom, node NodeView) []Atom
}

// Plugin customises placement. Create one with [Define].
type Plugin struct{ hooks *Hooks }

// Define creates a plugin from a copy of hooks, so later changes to hooks have no effect.
func Define(hooks Hooks) Plugin {
	hooks.Filters = slices.Clone(hooks.Filters)
	hooks.Scorers = slices.Clone(hooks.Scorers)
	for i, s := range hooks.Scorers {
		if s.Weight != nil {
			hooks.Scorers[i].Weight = Weight(*s.Weight)
		}
	}
	hooks.PreferAllocation = slices.Clone(hooks.PreferAllocation)
	return Plugin{&hooks}
}

// ID returns the plugin's ID, or "" for the zero Plugin.
func (p Plugin) ID() string {
	if p.hooks == nil {
		return ""
	}
	return p.hooks.ID
}

// ScorerIDs returns the IDs of the plugin's scorers.
func (p Plugin) ScorerIDs() (ids []string) {
	if p.hooks == nil {
		return nil
	}
	for _, scorer := range p.hooks.Scorers {
		ids = append(ids, scorer.ID)
	}
	return ids
}

// Check returns an error if a hook lacks its ID, class or function.
func (p Plugin) Check() error {
	for i, f := range p.hooks.Filters {
		if f.ID == "" || f.Filter == nil {
			return fmt.Errorf("placement filter at index %d (ID %q) must set both ID and Filter", i, f.ID)
		}
	}
	for i, s := range p.hooks.Scorers {
		if s.ID == "" || s.Score == nil {
			return fmt.Errorf("scorer at index %d (id %q) needs an id and a function", i, s.ID)
		}
	}
	for i, pick := range p.hooks.PreferAllocation {
		if pick.Class == "" || pick.Pick == nil {
			return fmt.Errorf("device picker at index %d (class %q) needs a class and a function", i, pick.Class)
		}
	}
	return nil
}

// Admit calls the plugin's Admit hook, if it has one.
func (p Plugin) Admit(ctx context.Context, request Request, admission Admission) error {
	if p.hooks == nil || p.hooks.Admit == nil {
		return nil
	}
	return p.hooks.Admit(ctx, request.clone(), admission)
}
