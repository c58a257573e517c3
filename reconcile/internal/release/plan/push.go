package plan

import (
	"maps"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/schema"
)

// Part holds what a release must know about the others of its push. It is zero for any other release.
type Part struct {
	// Providers lists the changed modules that this one requires, directly or not.
	Providers []string `json:"providers,omitempty"`
	// Awaits lists those of them that go first. It omits the ones that would wait for this module in turn.
	Awaits []string `json:"awaits,omitempty"`
	// Users lists the changed modules that have required this one, or replace it. It loses no replica before they have succeeded.
	Users []string `json:"users,omitempty"`
	// Partners lists the modules with which this one exchanges a port, path or claim, or shares a changed address. They succeed or
	// fail together.
	Partners []string `json:"partners,omitempty"`
	// Whole is set if all the changed replicas are on nodes that get their whole declarations.
	Whole bool `json:"whole,omitempty"`
	// Soaked is set if an earlier wave has released the module.
	Soaked bool `json:"soaked,omitempty"`
}

// PushInput has the reviewed nodes of one wave, and the facts that order its releases.
type PushInput struct {
	Reviewed []Reviewed // sorted by node
	Whole    bool       // see [api.PushIn.Whole]
	// Scopes is the result of [PushScopes], with the holders. Desired has each node that they need.
	Scopes      map[string]Scope
	Desired     map[string]Desired
	Manifests   map[string]schema.Manifest // of the changed modules, before and after
	Unreachable []string
	Moves       []AddressMove
}

// PushScopes returns the nodes on which a push changes each module.
func PushScopes(reviewed []Reviewed) map[string]Scope {
	scopes := map[string]Scope{}
	for _, r := range reviewed {
		for _, module := range r.Changed {
			scopes[module] = Scope{Module: module, Nodes: append(scopes[module].Nodes, r.Result.Node)}
		}
	}
	return scopes
}

// Push is a wave of a push, as one release for each changed module.
type Push struct {
	Releases map[string]*Draft // by module
	Whole    map[string]bool   // the nodes that get their whole declarations at once
	// Rewired names the server whose new address makes the push send whole nodes.
	Rewired string
}

// Draft is a release whose steps have yet to be planned.
type Draft struct {
	Targets map[string]Target
	Part    Part
}

// divider holds the state of [DividePush].
type divider struct {
	PushInput
	Push
	admitted []Reviewed
}

// DividePush gives each changed module its targets, and its place among the others.
func DividePush(in PushInput) Push {
	d := &divider{PushInput: in, Push: Push{Releases: map[string]*Draft{}}}
	d.admitted = slices.DeleteFunc(slices.Clone(in.Reviewed), func(r Reviewed) bool { return r.Result.State != api.NodePushed })
	d.chooseWholeNodes()
	changed := make(map[string][]string, len(d.admitted))
	for _, r := range d.admitted {
		changed[r.Result.Node] = r.Changed
	}
	for module, scope := range in.Scopes {
		d.Releases[module] = d.draft(scope, changed)
	}
	if len(d.Releases) > 1 {
		d.link()
	}
	return d.Push
}

// chooseWholeNodes finds the nodes on which no single module can be changed, because the host does not have their last declaration.
func (d *divider) chooseWholeNodes() {
	d.Rewired = d.findRewiredServer()
	isRestored := func(r Reviewed) bool { return r.Last.Restored }
	all := d.PushInput.Whole || d.Rewired != "" || slices.ContainsFunc(d.admitted, isRestored)
	d.Push.Whole = map[string]bool{}
	for _, r := range d.admitted {
		last := r.Last
		unknown := last.Generation == 0 || last.Report.Seen == 0 || last.Report.Seen > last.Generation
		d.Push.Whole[last.Node] = all || unknown || last.Report.Refused == last.Generation
	}
}

// servers are the modules through which the controller reaches its data and the hosts.
var servers = []string{"broker", "postgres", "registry"}

// findRewiredServer returns a server whose change may cut off the controller or the hosts until they have their part of the push. The
// controller could then send no further step.
func (d *divider) findRewiredServer() string {
	var server string
	_, clientsChange := d.Scopes["controller"]
	for _, r := range d.admitted {
		if r.Last.Generation == 0 {
			continue
		}
		clientsChange = clientsChange || !parts.SameAddresses(r.Last.Set, r.Next)
		for _, module := range servers {
			if r.Last.Has(module) != r.Next.Has(module) || !maps.Equal(r.Last.Version(module).Settings, r.Next.Version(module).Settings) {
				server = module
			}
		}
	}
	if !clientsChange {
		return ""
	}
	return server
}

// draft adapts a module's targets to the push. changed has the changed modules of each admitted node.
func (d *divider) draft(scope Scope, changed map[string][]string) *Draft {
	module := scope.Module
	draft := &Draft{Targets: Targets(scope, d.Desired), Part: Part{Whole: true}}
	providers := map[string]bool{}
	for node, modules := range scope.modulesByNode(d.Desired) {
		t := draft.Targets[node]
		t.Whole = d.Push.Whole[node]
		t.Blocked = slices.DeleteFunc(t.Blocked, func(b api.Blocked) bool { return b.Module == module }) // the choice has applied those
		t.State = t.State.With(parts.Set{}, parts.Key{Kind: parts.Order})                                // the node's wanted order is current
		for _, other := range modules {
			if _, isChanged := d.Scopes[other]; !isChanged || other == module {
				continue
			}
			providers[other] = true
			if t.Whole && slices.Contains(changed[node], other) {
				t.Early = append(t.Early, other)
			}
		}
		// The push sends the node's addresses first, but a provider or a member of the cluster can precede a whole declaration.
		_, isAdmitted := changed[node]
		onlyWholeSteps := slices.Equal(modules, []string{module}) && module != dbcluster.Module
		if isAdmitted && (!t.Whole || onlyWholeSteps) {
			t.NoRegistry = true
			t.State = t.State.WithAddresses(parts.Set{})
		}
		draft.Targets[node] = t
		draft.Part.Whole = draft.Part.Whole && (t.Whole || !t.Changes(module))
	}
	draft.Part.Providers = sortedKeys(providers)
	return draft
}
