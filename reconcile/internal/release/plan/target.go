package plan

import (
	"cmp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/schema"
)

// Desired is what a node should have after a deploy or a push.
type Desired struct {
	Set       parts.Set
	Providers map[string][]Provider // by consumer
	Blocked   []api.Blocked
}

// Provider is a replica that a module is bound to.
type Provider struct {
	Module string `json:"module"`
	Node   string `json:"node"`
	Grants bool   `json:"grants,omitempty"` // it creates an account for each consumer
}

// ProvidersOf returns the providers of a node's modules, by consumer.
func ProvidersOf(resolution compose.Resolution) map[string][]Provider {
	all := map[string][]Provider{}
	for _, placed := range resolution.Modules {
		module := placed.Assignment.Module
		for _, provision := range sortedKeys(placed.Bindings) {
			if b := placed.Bindings[provision]; b.Node != "" && b.Module != module {
				for node := range strings.FieldsSeq(cmp.Or(b.Members, b.Node)) {
					all[module] = append(all[module], Provider{Module: b.Module, Node: node, Grants: b.Grants != ""})
				}
			}
		}
	}
	return all
}

// Target has the parts that a release may copy to a node: its module, the providers there, and their grants.
type Target struct {
	State parts.Set `json:"state"`
	// Modules lists the modules to add, update or remove here. It is empty on a node that only hosts a provider.
	Modules []string `json:"modules,omitempty"`
	// Whole is set if a push sends the node its whole declaration. Early lists the providers that change in it, which the release may
	// need before that.
	Whole bool     `json:"whole,omitempty"`
	Early []string `json:"early,omitempty"`
	// JointOrder is set if the module changes together with its partners here. They all visit such nodes in this order.
	JointOrder int                   `json:"jointOrder,omitempty"`
	Providers  map[string][]Provider `json:"providers,omitempty"` // by consumer
	Blocked    []api.Blocked         `json:"blocked,omitempty"`
	// NoRegistry is set if State omits the node's addresses, because the push sends them itself.
	NoRegistry bool `json:"noRegistry,omitempty"`
}

// Changes reports whether the release adds, updates or removes a module here.
func (t Target) Changes(module string) bool { return slices.Contains(t.Modules, module) }

// Updates reports whether the release may replace the version of a module that the node has.
func (t Target) Updates(module string) bool {
	return t.Changes(module) || slices.Contains(t.Early, module)
}

func (t Target) blockedReasons(module string) []api.Blocked { return blockedOf(t.Blocked, module) }

func blockedOf(all []api.Blocked, modules ...string) (own []api.Blocked) {
	for _, b := range all {
		if slices.Contains(modules, b.Module) {
			own = append(own, b)
		}
	}
	return own
}

// Scope specifies where a release acts.
type Scope struct {
	Module  string
	Nodes   []string // on which it adds, updates or removes the module
	Holders []string // the nodes that hold one of the module's grants
}

// modulesByNode returns the module and its direct and indirect providers. The holders have an entry too.
func (s Scope) modulesByNode(desired map[string]Desired) map[string][]string {
	modulesOn := make(map[string][]string, len(s.Nodes))
	for _, node := range s.Holders {
		modulesOn[node] = nil
	}
	queue := make([]Provider, 0, len(s.Nodes))
	for _, node := range s.Nodes {
		queue = append(queue, Provider{Module: s.Module, Node: node})
	}
	for ; len(queue) > 0; queue = queue[1:] {
		next := queue[0]
		if !slices.Contains(modulesOn[next.Node], next.Module) {
			modulesOn[next.Node] = append(modulesOn[next.Node], next.Module)
			queue = append(queue, desired[next.Node].Providers[next.Module]...)
		}
	}
	return modulesOn
}

// Missing returns the sorted nodes that [Targets] needs and desired lacks. Their providers may lead to further ones.
func (s Scope) Missing(desired map[string]Desired) (nodes []string) {
	for node := range s.modulesByNode(desired) {
		if _, known := desired[node]; !known {
			nodes = append(nodes, node)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// Targets selects, by node, the parts that concern one module's release.
func Targets(s Scope, desired map[string]Desired) map[string]Target {
	modulesOn := s.modulesByNode(desired)
	involved := involvedModules(modulesOn)
	concerns := func(g schema.GrantID) bool { return involved[g.Consumer] || g.Provider == s.Module }
	targets := make(map[string]Target, len(modulesOn))
	for node, modules := range modulesOn {
		d := desired[node]
		t := Target{Blocked: blockedOf(d.Blocked, modules...)}
		t.State = d.Set.Only(modules, concerns).WithData(d.Set, s.Module).WithAddresses(d.Set).With(d.Set, parts.Key{Kind: parts.Order})
		for _, module := range append(slices.Clip(modules), s.Module) {
			if d.Providers[module] == nil {
				continue
			}
			if t.Providers == nil {
				t.Providers = map[string][]Provider{}
			}
			t.Providers[module] = d.Providers[module]
		}
		targets[node] = t
	}
	for _, node := range s.Nodes {
		t := targets[node]
		t.Modules = []string{s.Module}
		targets[node] = t
	}
	return targets
}

func involvedModules(modulesOn map[string][]string) map[string]bool {
	involved := map[string]bool{}
	for _, modules := range modulesOn {
		for _, module := range modules {
			involved[module] = true
		}
	}
	return involved
}
