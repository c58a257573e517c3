package host

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// Action is the kind of change that a [Step] makes.
type Action string

// Actions of a [Step].
const (
	Create  Action = "create"
	Update  Action = "update"  // rewrite a directory, file or archive in place
	Replace Action = "replace" // recreate a container or service from a new definition
	Restart Action = "restart" // restart with the same definition
	Start   Action = "start"   // start an existing container or service
	Remove  Action = "remove"
	Forget  Action = "forget" // stop tracking a directory that is no longer declared, but keep its data
	Refuse  Action = "refuse" // the resource is invalid, or conflicts with something the host did not create
)

// Step is one change to the machine. A plan is a list of them.
type Step struct {
	Action Action `json:"action"`
	ID     string `json:"id"`
	Type   string `json:"type"`
	Reason string `json:"reason,omitempty"`
}

// String formats the step for display.
func (s Step) String() string {
	if s.Reason == "" {
		return fmt.Sprintf("%s %s %s", s.Action, s.Type, s.ID)
	}
	return fmt.Sprintf("%s %s %s (%s)", s.Action, s.Type, s.ID, s.Reason)
}

// Item is the observed state of one resource.
type Item struct {
	Type    string
	Spec    string // hash of the definition that the resource was created from; "" if the resource does not exist
	Trigger string // hash of the resources whose change restarts this one, as of its last start; "" if unknown
	Made    bool   // created by this host
	Running bool   // whether the process is running; set only for containers and services
	// Unproven is true if the resource has not passed its health check since it was started.
	Unproven bool
	Ended    bool   // the process has exited and, under its restart policy, stays stopped
	Drift    string // describes changes that mesh-host did not make, such as manual edits
	Foreign  string // describes a conflicting object that this host did not create
}

// Observed is the observed state of a node's resources, by id.
type Observed struct {
	Items map[string]Item
}

// Rules are the options of [Plan].
type Rules struct {
	// Repair makes the plan revert manual changes to files and directories.
	Repair bool
	// Held maps a resource id to the hash of a definition that failed and must not be retried.
	Held map[string]string
}

// Plan returns the steps that turn the observed state into the declared state. It returns none if they
// already match.
//
// The steps are in execution order. Removals that free a port, name or path come first. The declared
// resources follow, in dependency order. All other removals come last.
func Plan(declared []DesiredResource, observed Observed, rules Rules) []Step {
	var steps []Step
	for _, w := range sortResourcesByDependency(declared) {
		if step, needed := planStepForResource(w, observed.Items[w.ID], rules); needed {
			steps = append(steps, step)
		}
	}
	var early, late []Step
	for _, id := range slices.Sorted(maps.Keys(observed.Items)) {
		item := observed.Items[id]
		at := slices.IndexFunc(declared, func(w DesiredResource) bool { return w.ID == id })
		switch {
		case at < 0 && item.Made && item.Type == schema.TypeDirectory:
			late = append(late, Step{Action: Forget, ID: id, Type: item.Type, Reason: "no longer declared; the directory is kept"})
		case at < 0 && item.Made && (item.Type == schema.TypeContainer || item.Type == schema.TypeService):
			early = append(early, Step{Action: Remove, ID: id, Type: item.Type, Reason: "no longer declared"})
		case at < 0 && item.Made:
			late = append(late, Step{Action: Remove, ID: id, Type: item.Type, Reason: "no longer declared"})
		case at >= 0 && item.Made && item.Type != declared[at].Type:
			early = append(early, Step{Action: Remove, ID: id, Type: item.Type, Reason: "is now a " + declared[at].Type})
		}
	}
	return slices.Concat(early, steps, late)
}

func planStepForResource(w DesiredResource, item Item, rules Rules) (Step, bool) {
	step := Step{ID: w.ID, Type: w.Type}
	runs := w.Type == schema.TypeContainer || w.Type == schema.TypeService
	switch {
	case w.Err != nil:
		step.Action, step.Reason = Refuse, w.Err.Error()
	case item.Foreign != "":
		step.Action, step.Reason = Refuse, item.Foreign
	case item.Spec == "" || item.Type != w.Type:
		step.Action = Create
	case item.Spec != w.Spec && rules.Held[w.ID] == w.Spec:
		return planStartIfNeeded(step, item)
	case item.Spec != w.Spec && runs:
		step.Action, step.Reason = Replace, "its definition changed"
	case item.Spec != w.Spec:
		step.Action, step.Reason = Update, "its definition changed"
	case runs && item.Trigger != "" && item.Trigger != w.Trigger && w.Trigger != "":
		step.Action, step.Reason = Restart, "a resource that triggers its restart changed"
	case runs:
		return planStartIfNeeded(step, item)
	case item.Drift != "" && rules.Repair:
		step.Action, step.Reason = Update, item.Drift
	default:
		return Step{}, false
	}
	return step, true
}

func planStartIfNeeded(step Step, item Item) (Step, bool) {
	runs := step.Type == schema.TypeContainer || step.Type == schema.TypeService
	if runs && item.Unproven {
		step.Action, step.Reason = Start, "it has not passed its health check yet"
		return step, true
	}
	if !runs || item.Running || item.Ended {
		return Step{}, false
	}
	step.Action, step.Reason = Start, cmp.Or(item.Drift, "it is not running")
	return step, true
}

// sortResourcesByDependency places each resource after the resources that it depends on. Apart from that, it
// keeps the declared order. A dependency cycle is not an error.
func sortResourcesByDependency(declared []DesiredResource) []DesiredResource {
	indexOf := make(map[string]int, len(declared))
	for i, w := range declared {
		indexOf[w.ID] = i
	}
	ordered := make([]DesiredResource, 0, len(declared))
	visited := map[string]bool{}
	var visit func(w DesiredResource)
	visit = func(w DesiredResource) {
		if visited[w.ID] {
			return
		}
		visited[w.ID] = true
		for _, id := range dependencyIDs(w) {
			if i, ok := indexOf[id]; ok {
				visit(declared[i])
			}
		}
		ordered = append(ordered, w)
	}
	for _, w := range declared {
		visit(w)
	}
	return ordered
}

// dependencyIDs returns w.After as fully qualified "<module>/<id>" ids.
func dependencyIDs(w DesiredResource) []string {
	module := schema.ModuleOf(w.ID)
	ids := make([]string, 0, len(w.After))
	for _, id := range w.After {
		if !strings.Contains(id, "/") {
			id = module + "/" + id
		}
		ids = append(ids, id)
	}
	return ids
}
