package reconcile

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/reasons"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/builds"
	"github.com/mesh-control/mesh/reconcile/capacity"
	"github.com/mesh-control/mesh/reconcile/delivery"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// why gives a module's facts in the order in which they come about, and the command that
// comes next.
func (g *glance) why(ctx context.Context, c *extension.Context, in api.WhyIn) (api.WhyOut, error) {
	if err := g.delivery.Await(ctx, c, nil); err != nil {
		return api.WhyOut{}, err
	}
	known, err := g.known(ctx, c, in)
	if err != nil {
		return api.WhyOut{}, err
	}
	return known.explain(), nil
}

// known is what is recorded of a module, whoever recorded it.
type known struct {
	module     api.ModuleStatus
	catalogue  api.Catalogue
	repository *api.Repository // nil when it is not watched
	last       *api.Build      // nil when it was never asked for
	builders   bool            // somebody takes work
	nodes      []api.Node      // those asked about: one, or all that it is on
	waits      string          // for a place, why; "" where it does not
}

func (g *glance) known(ctx context.Context, c *extension.Context, in api.WhyIn) (known, error) {
	var k known
	modules, err := g.builds.Statuses(ctx, c.Store)
	if err != nil {
		return k, err
	}
	at := slices.IndexFunc(modules, func(m api.ModuleStatus) bool { return m.Module == in.Module })
	if at < 0 {
		return k, unknownModule(in.Module)
	}
	k.module = modules[at]
	if k.catalogue, err = builds.Catalogue(ctx, c.Store); err != nil {
		return k, err
	}
	repositories, err := builds.Repositories(ctx, c.Store)
	if err != nil {
		return k, err
	}
	if at := slices.IndexFunc(repositories, func(r api.Repository) bool { return r.URL == k.module.Repository }); at >= 0 {
		k.repository = &repositories[at]
	}
	if k.last, err = g.builds.Last(ctx, c.Store, in.Module); err != nil {
		return k, err
	}
	if k.last != nil && k.last.Ended.IsZero() {
		k.builders = g.builds.Consumers(ctx) > 0
	}
	nodes, err := g.delivery.Nodes(ctx, c.Store, nil, c.Clock.Now())
	if err != nil {
		return k, err
	}
	for _, node := range nodes {
		if node.Name == in.Node || in.Node == "" && node.On(in.Module) != nil {
			k.nodes = append(k.nodes, node)
		}
	}
	if in.Node == "" {
		k.waits, err = capacity.Waits(ctx, c.Store, in.Module)
	} else if len(k.nodes) == 0 {
		err = api.NoNode(in.Node)
	}
	return k, err
}

// explanation grows fact by fact. The first thing to do is the one that is said: what comes
// later waits for it.
type explanation struct{ api.WhyOut }

// fact adds one; next is what to do where it has a reason not to be as it should.
func (e *explanation) fact(fact api.Fact, next string) {
	fact.OK = fact.Reason == ""
	e.Facts = append(e.Facts, fact)
	if !fact.OK {
		e.then(next)
	}
}

func (e *explanation) then(next string) { e.Next = cmp.Or(e.Next, next) }

func (k known) explain() api.WhyOut {
	var e explanation
	k.seen(&e)
	k.built(&e)
	k.behind(&e)
	for _, node := range k.nodes {
		k.on(&e, node)
	}
	if k.waits != "" {
		e.fact(api.Fact{Fact: "declared", Reason: api.NotAssigned, Message: k.waits}, "mesh place "+k.module.Module+" --explain")
	} else if len(k.nodes) == 0 {
		next := "mesh assign " + k.module.Module + " --node NODE"
		if k.module.State == catalogue.StateRemoved {
			next = ""
		}
		e.fact(api.Fact{Fact: "declared", Reason: api.NotAssigned, Message: "assigned to no node"}, next)
	}
	return e.WhyOut
}

// seen says how the module stands in its repository, and whether anybody still looks there.
func (k known) seen(e *explanation) {
	m := k.module
	if m.Commit != "" || m.Error != "" {
		fact := api.Fact{Fact: "seen", At: m.Seen, Message: strings.TrimSpace(m.Repository+" "+m.Path) + " at commit " + m.Commit}
		if m.Error != "" {
			fact.Message, fact.Reason = m.Error, m.State
			if m.State != catalogue.StateInvalid && m.State != catalogue.StateRemoved {
				fact.Reason = catalogue.StateConflict // another place has its name, while it is built and runs
			}
		}
		e.fact(fact, k.correct())
	}
	if k.catalogue.State != api.CatalogueOK {
		reason := api.ReasonCatalogueSilent
		if k.catalogue.State == api.CatalogueAbsent {
			reason = api.ReasonCatalogueAbsent
		}
		e.fact(api.Fact{Fact: "seen", At: k.catalogue.Spoke, Reason: reason, Message: k.catalogue.Message}, "mesh doctor")
	}
	if r := k.repository; r != nil && r.Remedy != "" {
		e.fact(api.Fact{Fact: "seen", At: r.LastSuccess, Reason: r.State, Message: "its repository is not read: " + cmp.Or(r.Message, r.State)}, r.Remedy)
	}
}

// correct is what to do about a source that cannot be built.
func (k known) correct() string {
	m := k.module
	switch {
	case m.State != catalogue.StateRemoved && m.State != catalogue.StateInvalid:
		return reasons.Sources.Helps(catalogue.StateConflict)
	case m.State == catalogue.StateInvalid:
		return reasons.Sources.Helps(m.State)
	case k.repository == nil:
		return "mesh repo add " + m.Repository
	case len(m.Nodes) == 0:
		return "" // gone, and nowhere missed
	}
	return "mesh unassign " + m.Module + " --node " + m.Nodes[0] + ", or commit its folder again"
}

// built says how the last build went, and what the mesh holds.
func (k known) built(e *explanation) {
	if b := k.last; b != nil {
		id := b.ID[:12]
		fact := api.Fact{Fact: "built", At: b.Ended, Message: "build " + id + " " + b.State}
		next := ""
		switch {
		case b.Error != nil:
			fact.Reason, fact.Message = b.Error.Reason, fact.Message+": "+b.Error.Message
			if k.module.State == catalogue.StateFailed {
				next = "mesh builds show " + id + ", then commit a correction, or mesh build " + k.module.Module
			}
		case b.Ended.IsZero() && !k.builders:
			fact.Reason, fact.Message, next = api.NoBuilder, fact.Message+", and no builder takes work", "mesh doctor"
		case b.Ended.IsZero():
			e.then("mesh builds logs -f " + id)
		}
		e.fact(fact, next)
	}
	if m := k.module; m.Digest != "" {
		e.fact(api.Fact{Fact: "published", At: m.Published, Message: "manifest " + m.Digest + " from commit " + m.BuiltFrom}, "")
	}
}

func (k known) behind(e *explanation) {
	for _, reason := range k.module.Reasons {
		next := "mesh build --behind"
		switch {
		case reason.Code == catalogue.Suspended:
			next = "" // said with the reason before it
		case k.module.Suspended != "" && k.repository != nil && k.repository.State == "suspended":
			next = "mesh repo resume " + k.module.Repository
		case k.module.Suspended != "":
			next = "mesh module resume " + k.module.Module
		}
		e.fact(api.Fact{Fact: "behind", Reason: reason.Code, Message: reason.Message}, next)
	}
}

// on gives the facts of the module on one node.
func (k known) on(e *explanation, node api.Node) {
	name := k.module.Module
	on := node.On(name)
	if on == nil {
		message, next := "not assigned to "+node.Name, "mesh assign "+name+" --node "+node.Name
		if node.Cordoned != "" {
			message, next = message+", which is "+node.Cordoned, "mesh node uncordon "+node.Name+", which also brings back what was drained from it"
		}
		e.fact(api.Fact{Fact: "declared", Reason: api.NotAssigned, Message: message}, next)
		return
	}
	for _, b := range on.Blocked {
		e.fact(api.Fact{Fact: "declared", Reason: b.Reason, Message: "held back from " + node.Name + ": " + b.Message}, cmp.Or(b.Remedy, "mesh plan "+node.Name))
	}
	if len(on.Blocked) > 0 && on.Running == "" {
		return
	}
	if len(on.Blocked) == 0 {
		declared := api.Fact{Fact: "declared", At: node.DeclaredAt, Message: node.Name + " should run " + cmp.Or(on.Declared, "none of it")}
		if on.Pin != nil {
			declared.Message += ": " + on.Pin.String() + "; mesh assign " + name + " --node " + node.Name + " --latest ends that"
		}
		e.fact(declared, "")
	}
	told := api.Fact{Fact: "pushed", At: node.PushedAt, Message: fmt.Sprintf("%s was told so in generation %d", node.Name, node.Pushed)}
	if on.Told != on.Declared {
		told.Reason, told.Message = delivery.DeclarationChanged, node.Name+" was not told yet"
	} else if configured(node) {
		told.Reason = delivery.DeclarationChanged
		told.Message += ", and its configuration changed since"
	}
	push := "mesh push " + node.Name
	if node.Suspended != "" {
		told.Message += "; it is " + node.Suspended
		push = "mesh node resume " + node.Name + ", then " + push
	}
	e.fact(told, push)
	applied := appliedFact(node, *on)
	next := "mesh node show " + node.Name
	switch {
	case applied.Reason == delivery.Silent || applied.Reason == delivery.NeverHeard:
		next = "see that mesh-host runs on " + node.Name + " and reaches the broker"
	case applied.Reason != "" && node.Cause != "" && (on.Cause != "" || strings.HasPrefix(node.Cause, name+"/")): // it is the module's own fault
		next = "correct it and commit, then mesh build --behind and mesh push " + node.Name
	}
	e.fact(applied, next)
}

// appliedFact describes what a node runs of a module, and the result of the last push.
func appliedFact(node api.Node, on api.NodeModule) api.Fact {
	fact := api.Fact{Fact: "applied", At: node.AppliedAt, Reason: unapplied(node, on)}
	running, verb := cmp.Or(on.Running, "none of it"), "runs"
	if fact.Reason == delivery.Silent {
		verb = "is unreachable; at its last report it ran"
	}
	fact.Message = fmt.Sprintf("%s %s %s", node.Name, verb, running)
	switch {
	case len(on.Partial) > 0:
		fact.Message = fmt.Sprintf("%s %s part of %s (%s); the last complete release was %s",
			node.Name, verb, on.Told, strings.Join(on.Partial, ", "), cmp.Or(on.Running, "none"))
	case api.ApplyFailed(on.Outcome) && on.Running == on.Told:
		fact.Message += " with its previous configuration"
	case node.Applied == node.Pushed:
		fact.Message += fmt.Sprintf(" (generation %d)", node.Applied)
	}
	switch {
	case fact.Reason != "" && node.Cause != "" && on.Told == on.Declared:
		fact.Message += "; last apply " + cmp.Or(on.Outcome, node.Outcome) + ": " + cmp.Or(on.Cause, node.Cause)
	case node.Applied < node.Pushed && !api.ApplyFailed(node.Outcome):
		fact.Message += fmt.Sprintf("; generation %d is not applied yet", node.Pushed)
	case fact.Reason == api.Failing && on.Cause != "":
		fact.Message += "; failing: " + on.Cause
	}
	return fact
}

// configured says whether a node is behind with its modules as it was told: by a setting, a secret,
// or what it knows of other nodes.
func configured(node api.Node) bool {
	changed := func(m api.NodeModule) bool { return m.Told != m.Declared }
	return !toldNewest(node) && !slices.ContainsFunc(node.Modules, changed)
}

// unapplied is why what a node runs of a module is not what it should be, or cannot be known.
func unapplied(node api.Node, on api.NodeModule) string {
	switch {
	case node.State == api.NodeSilent:
		return delivery.Silent
	case node.State == api.NodeNeverHeard:
		return delivery.NeverHeard
	case on.State == api.NodeModuleFailing:
		return api.Failing
	case on.Running != on.Declared || on.Outcome != "":
		return delivery.NotApplied
	}
	return ""
}
