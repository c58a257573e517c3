package plan

import (
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
)

// Step is a planned change of one node.
type Step struct {
	api.ReleaseStep
	// Install is set if the step copies the module itself, and not only grants.
	Install bool `json:"install,omitempty"`
	// Grants lists the grants to copy or revoke.
	Grants []string `json:"grants,omitempty"`
	// Generations is set if the step tells a provider that the module's data has arrived on its node.
	Generations bool `json:"generations,omitempty"`
	// Optional is set if the release continues when the node is unreachable.
	Optional bool `json:"optional,omitempty"`
	// Member is set if the step changes the grants of a member of postgres-cluster. Spare of the members' steps may fail.
	Member bool `json:"member,omitempty"`
	Spare  int  `json:"spare,omitempty"`
	// Together and Alone override whether the step runs at the same time as its neighbours; see [planner.orderMembers].
	Together bool `json:"together,omitempty"`
	Alone    bool `json:"alone,omitempty"`
	// Whole is set if the push sends the step with the node's whole declaration. Late is set for a job that must follow that.
	Whole bool `json:"whole,omitempty"`
	Late  bool `json:"late,omitempty"`
	// Joint is set if the step shares a declaration with those of the module's partners.
	Joint bool `json:"joint,omitempty"`
}

// NewStep returns a pending step.
func NewStep(kind, node, module string) Step {
	return Step{Kind: kind, Node: node, Module: module, State: api.StepPending}
}

// Open reports whether the step has not ended.
func (s Step) Open() bool { return s.State == api.StepPending || s.State == api.StepRunning }

// CleansUp reports whether the step follows the point at which the release can no longer be rolled back.
func (s Step) CleansUp() bool {
	return (s.Kind == api.StepRemove && !s.Joint) || s.Kind == api.StepRevoke
}

// SharesBatch reports whether both steps are in one batch.
func (s Step) SharesBatch(other Step) bool {
	return s.Batch > 0 && s.Batch == other.Batch && s.Kind == other.Kind
}

// RunsWith reports whether two adjacent steps run at the same time.
func (s Step) RunsWith(other Step) bool {
	if s.Whole || other.Whole {
		return s.Whole == other.Whole
	}
	concurrent := s.Kind == api.StepProvider || (s.CleansUp() && !s.Alone) || (s.Together && other.Together)
	return s.SharesBatch(other) || (concurrent && s.Kind == other.Kind && s.Module == other.Module)
}

// Apply returns a node's parts after the step. t is the node's target in the release of the given module.
func (s Step) Apply(sent parts.Set, t Target, released string) parts.Set {
	switch s.Kind {
	case api.StepRevoke:
		return sent.WithGrants(parts.Set{}, s.Grants)
	case api.StepRemove:
		return sent.WithModule(parts.Set{}, s.Module).WithData(t.State, s.Module)
	}
	if s.Install && (t.Updates(s.Module) || !sent.Has(s.Module)) { // another release may have started a dependency meanwhile
		sent = sent.WithModule(t.State, s.Module)
		if !t.NoRegistry {
			sent = sent.WithAddresses(t.State)
		}
	}
	if s.Generations {
		sent = sent.WithData(t.State, released)
	}
	return sent.WithGrants(t.State, s.Grants)
}
