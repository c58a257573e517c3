package delivery

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/reasons"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/schema"
)

// Codes of the reasons a node is behind, or not as it should be.
const (
	NeverPushed        = "NeverPushed"
	DeclarationChanged = "DeclarationChanged"
	NotApplied         = "NotApplied"
	Silent             = "Silent"
	NeverHeard         = "NeverHeard"
	Cloned             = "Cloned"
	ClockSkew          = "ClockSkew"
	Suspended          = "Suspended"
	Cordoned           = "Cordoned"     // nor for that
	PlainNetwork       = "PlainNetwork" // it is not behind for that
)

// maxSkew is how far a node's clock may be from the mesh's. A report's way is part of what is
// seen, and takes longer only while no controller runs.
const maxSkew = 30 * time.Second

// skew says how a node's clock was off when it last reported; "" when it was not.
func (f facts) skew() string {
	off := f.report.Agent.Clock.Sub(f.received).Round(time.Second)
	switch {
	case off > maxSkew:
		return fmt.Sprintf("its clock is %s ahead of the mesh's", off)
	case off < -maxSkew:
		return fmt.Sprintf("its clock is %s behind the mesh's", -off)
	}
	return ""
}

// behind says why a node is behind: its declaration is not the one last pushed, or the one
// last pushed is not the one applied.
func (f facts) behind() []api.Reason {
	var reasons []api.Reason
	switch {
	case f.Hash == "":
	case f.Pushed == 0:
		reasons = append(reasons, api.Reason{Code: NeverPushed, Message: "nothing was ever pushed to it"})
	case f.PushedHash == "":
		reasons = append(reasons, api.Reason{Code: DeclarationChanged, Message: "the mesh was restored from a backup since the last push"})
	case f.Hash != f.PushedHash:
		reasons = append(reasons, api.Reason{Code: DeclarationChanged, Message: f.changed()})
	}
	if f.Pushed > 0 && (!f.heard || f.report.Applied != f.Pushed) {
		message := "generation " + strconv.FormatInt(f.Pushed, 10) + " was pushed"
		if f.PushedBy != "" {
			message += " by " + f.PushedBy
		}
		if f.PushedAt != nil {
			message += " at " + f.PushedAt.UTC().Format(time.RFC3339)
		}
		reasons = append(reasons, api.Reason{Code: NotApplied, Message: message + " and is not applied"})
	}
	return reasons
}

// changed says which modules differ from what was pushed, and how.
func (f facts) changed() string {
	var parts []string
	for _, change := range differences(f.Told, f.Composed) {
		switch {
		case change.From == "":
			parts = append(parts, change.Module+" was assigned")
		case change.To == "":
			parts = append(parts, change.Module+" was unassigned")
		default:
			parts = append(parts, change.String())
		}
	}
	if len(parts) == 0 {
		return "its configuration changed since the last push"
	}
	return strings.Join(parts, ", ")
}

func union(a, b map[string]string) []string {
	both := map[string]string{}
	maps.Copy(both, a)
	maps.Copy(both, b)
	return slices.Sorted(maps.Keys(both))
}

// state is the one word for a node. Silence outweighs what was last said, a failed apply
// outweighs being behind, and sent is not applied.
func (f facts) state(now time.Time) string {
	outcome, _ := f.outcome(f.Pushed)
	switch {
	case f.Clones != nil:
		return api.NodeCloned
	case !f.heard:
		return api.NodeNeverHeard
	case now.Sub(f.received) > api.SilentAfter:
		return api.NodeSilent
	case api.ApplyFailed(outcome):
		return outcome
	case f.suspended != "":
		return api.NodeSuspended
	case f.Hash != "" && f.Hash != f.PushedHash:
		return api.NodeBehind
	case f.report.Applied != f.Pushed:
		return api.NodePushed
	}
	return api.NodeApplied
}

// node is the node as an operator sees it.
func (f facts) node(now time.Time) api.Node {
	node := api.Node{
		Name: f.Name, Address: f.Address, State: f.state(now), Reasons: f.behind(), Labels: f.Labels,
		Capabilities: f.Capabilities, DeclaredAt: orZero(f.ComposedAt), Pushed: f.Pushed, PushedAt: orZero(f.PushedAt), AppliedAt: orZero(f.AppliedAt),
		Suspended: f.suspended, Cordoned: inventory.ByWhom("cordoned", f.CordonedBy, orZero(f.CordonedAt), f.CordonedReason),
	}
	if node.Cordoned != "" {
		node.Reasons = append(node.Reasons, api.Reason{Code: Cordoned, Message: node.Cordoned})
	}
	if f.suspended != "" {
		node.Reasons = append(node.Reasons, api.Reason{Code: Suspended, Message: f.suspended})
	}
	node.Clones = f.Clones
	for _, resource := range f.report.Resources {
		if resource.Drift != "" {
			node.Drift = append(node.Drift, resource.ID+": "+resource.Drift)
		}
	}
	switch node.State {
	case api.NodeCloned:
		node.Reasons = append([]api.Reason{{Code: Cloned, Message: f.cloned() + "; " + f.keepOne()}}, node.Reasons...)
	case api.NodeNeverHeard:
		node.Reasons = append(node.Reasons, api.Reason{Code: NeverHeard, Message: "its host has never reported"})
	case api.NodeSilent:
		node.Reasons = append(node.Reasons, api.Reason{Code: Silent, Message: "last heard " + f.received.UTC().Format(time.RFC3339)})
	}
	if skew := f.skew(); f.heard && skew != "" {
		node.Reasons = append(node.Reasons, api.Reason{Code: ClockSkew, Message: skew})
	}
	if f.Plain && f.heard {
		node.Reasons = append(node.Reasons, api.Reason{Code: PlainNetwork, Message: "it cannot lay a tunnel: its private network is the plain one, not encrypted"})
	}
	if f.heard {
		node.Applied, node.LastReport, node.Outcome, node.Cause = f.report.Applied, f.received, f.report.Outcome, f.report.Cause
		if outcome, _ := f.outcome(f.Pushed); outcome == "" && f.Pushed > 0 {
			node.Outcome, node.Cause = "", "" // they describe another generation
		}
		node.Host = f.report.Agent.Version
	}
	node.Modules = f.modules()
	return node
}

func (f facts) cloned() string {
	return "several machines are " + f.Name + ": " + inventory.DescribeMachines(f.Clones)
}

// keepOne is what to do about two machines that are one node.
func (f facts) keepOne() string {
	return strings.ReplaceAll(reasons.Nodes.Helps(Cloned), "NODE", f.Name)
}

// modules returns, for each module, the release that runs and the one that should.
func (f facts) modules() []api.NodeModule {
	blocked := map[string][]api.Blocked{}
	for _, b := range f.Blocked {
		blocked[b.Module] = append(blocked[b.Module], b)
	}
	releases, running := f.releases(), map[string]string{}
	for name, r := range releases {
		if r.running != "" {
			running[name] = r.running
		}
	}
	names := union(running, f.Composed)
	for name := range blocked {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	var out []api.NodeModule
	for _, name := range names {
		module := api.NodeModule{Module: name, Running: running[name], Told: f.Told[name], Declared: f.Composed[name], Blocked: blocked[name], Cause: f.cause(name)}
		module.Outcome, module.Partial = releases[name].outcome, releases[name].partial
		if module.Outcome == api.NodePushed || module.Outcome == api.NodeRefused {
			module.Cause = "" // it describes an earlier generation
		}
		if pin, ok := f.Pins[name]; ok {
			module.Pin = &pin
		}
		switch {
		case f.failing(name):
			module.State = api.NodeModuleFailing
		case len(module.Blocked) > 0:
			module.State = api.NodeModuleBlocked
		case module.Running == "":
			module.State = api.NodeModulePending
		case module.Running != module.Declared || module.Outcome != "":
			module.State = api.NodeModuleBehind
		default:
			module.State = api.NodeModuleRunning
		}
		out = append(out, module)
	}
	return out
}

// cause is why the module is not as the node was told. The node's own cause may be another module's.
func (f facts) cause(module string) string {
	for _, resource := range f.report.Resources { // prefer the resource that caused the failure to those rolled back with it
		if moduleOf(resource.ID) == module && resource.Message != "" && strings.HasPrefix(f.report.Cause, resource.ID+":") {
			return resource.ID + ": " + resource.Message
		}
	}
	for _, resource := range f.report.Resources {
		if strings.HasPrefix(resource.ID, module+"/") && resource.Message != "" {
			return resource.ID + ": " + resource.Message
		}
	}
	return ""
}

func (f facts) failing(module string) bool {
	for _, resource := range f.report.Resources {
		// Hosts report a rolled-back file or archive as failed, although the previous one works.
		restored := strings.HasPrefix(resource.Message, rolledBackPrefix) && resource.Type != schema.TypeContainer && resource.Type != schema.TypeService
		if moduleOf(resource.ID) == module && resource.Failing() && !restored {
			return true
		}
	}
	return false
}
