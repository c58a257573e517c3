package status

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/internal/reasons"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/capacity"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/schema"
)

// explainModule returns the verdict on a module, its status at each stage from commit to node, and the suggested command.
func (s *statusService) explainModule(ctx context.Context, c *extension.MethodContext, in api.WhyIn) (api.WhyOut, error) {
	if err := s.Delivery.Await(ctx, c.Context, nil); err != nil {
		return api.WhyOut{}, err
	}
	details, err := s.loadModuleDetails(ctx, c, in)
	if err != nil {
		return api.WhyOut{}, err
	}
	return details.explain(), nil
}

// moduleDetails is the data from which mesh why explains a module.
type moduleDetails struct {
	module           api.ModuleStatus
	summary          api.ModuleSummary
	node             string                  // the requested node, or ""
	faults           map[string]schema.Fault // the causes of the module's failures, by node
	commits          map[string]api.Commit   // by hash
	catalogue        api.Catalogue
	repository       *api.Repository // nil if the catalogue does not watch the module's repository
	last             *api.Build      // nil if no build was ever requested
	builderConnected bool            // whether any builder is connected; checked only while the module's last build is pending
	nodes            []api.Node      // the requested node, or all nodes that have the module
	unplacedReason   string          // why the scheduler has not placed the module, if it is waiting
}

func (s *statusService) loadModuleDetails(ctx context.Context, c *extension.MethodContext, in api.WhyIn) (moduleDetails, error) {
	d := moduleDetails{node: in.Node, faults: map[string]schema.Fault{}}
	snap, err := s.loadHealth(ctx, c.Context, delivery.NodeFilter{Modules: []string{in.Module}, Scope: c.Scope})
	if err != nil {
		return d, err
	}
	if len(snap.modules) == 0 {
		return d, unknownModuleError(in.Module)
	}
	d.module, d.summary, d.last = snap.modules[0], snap.summarize(snap.modules[0]), snap.builds[in.Module]
	if d.commits, err = builds.Commits(ctx, c.Store, []string{d.module.Commit, d.module.BuiltFrom}); err != nil {
		return d, err
	}
	if d.catalogue, err = builds.Catalogue(ctx, c.Store); err != nil {
		return d, err
	}
	repositories, err := builds.Repositories(ctx, c.Store)
	if err != nil {
		return d, err
	}
	if at := slices.IndexFunc(repositories, func(r api.Repository) bool { return r.URL == d.module.Repository }); at >= 0 {
		d.repository = &repositories[at]
	}
	if d.last != nil && d.last.Ended.IsZero() {
		d.builderConnected = s.Builds.Consumers(ctx) > 0
	}
	nodes := snap.replicas.nodes
	if in.Node != "" { // it may not have the module
		if nodes, err = delivery.Observe(ctx, c.Store, delivery.NodeFilter{Names: []string{in.Node}, Scope: c.Scope}, c.Clock.Now()); err != nil {
			return d, err
		}
	}
	for _, node := range nodes {
		on := node.On(in.Module)
		if in.Node != "" || on != nil {
			d.nodes = append(d.nodes, node.Node)
		}
		if on != nil && failureOn(&node, *on) != "" {
			d.faults[node.Name] = faultOn(&node, in.Module)
		}
	}
	if in.Node == "" {
		d.unplacedReason, err = capacity.PendingReason(ctx, c.Store, in.Module)
	} else if len(d.nodes) == 0 {
		err = api.NoNode(in.Node)
	}
	return d, err
}

// nameCommit returns hash, or the commit of its checkout if it is a snapshot.
func (d moduleDetails) nameCommit(hash string) string {
	if commit := d.commits[hash]; commit.Head != "" {
		return commit.Label()
	}
	return hash
}

// explanation accumulates the output of `mesh why`. Only the first suggested command is kept, because the
// earliest problem must be fixed first.
type explanation struct{ api.WhyOut }

// addFact appends a line to the output of `mesh why`. If the line reports a problem, fixCommand is suggested
// to the user.
func (e *explanation) addFact(fact api.Fact, fixCommand string) {
	fact.OK = fact.Reason == ""
	e.Facts = append(e.Facts, fact)
	if !fact.OK {
		e.suggestNextCommand(fixCommand)
	}
}

func (e *explanation) suggestNextCommand(command string) { e.Next = cmp.Or(e.Next, command) }

// explain lists the facts behind the verdict. The verdict's own command comes first, if it has a remedy to offer.
func (d moduleDetails) explain() api.WhyOut {
	e := explanation{api.WhyOut{Module: d.module.Module, Health: new(verdict(d.summary))}}
	problem := d.summary.Problem
	concernsNode := problem != nil && (d.node == "" || problem.Node == "" || problem.Node == d.node)
	if (concernsNode || d.summary.State == api.ModuleStopped) && !strings.HasPrefix(d.summary.Next, "mesh why ") {
		e.suggestNextCommand(d.summary.Next)
	}
	d.addModuleSourceFacts(&e)
	d.explainBuild(&e)
	d.explainWhyBuildIsNeeded(&e)
	for _, node := range d.nodes {
		d.explainDeploymentOnNode(&e, node)
	}
	if d.unplacedReason != "" {
		e.addFact(api.Fact{Fact: "declared", Reason: api.NotAssigned, Message: d.unplacedReason}, "mesh place "+d.module.Module+" --explain")
	} else if len(d.nodes) == 0 {
		next := "mesh assign " + d.module.Module + " --node NODE"
		if d.module.State == catalogue.StateRemoved {
			next = ""
		}
		e.addFact(api.Fact{Fact: "declared", Reason: api.NotAssigned, Message: "assigned to no node"}, next)
	}
	return e.WhyOut
}

// addModuleSourceFacts adds facts about the module's source code to the explanation: the last commit seen or
// the source error, and any problem with polling the Git repository.
func (d moduleDetails) addModuleSourceFacts(e *explanation) {
	m := d.module
	if m.Commit != "" || m.Error != "" {
		fact := api.Fact{Fact: "seen", At: m.Seen, Message: strings.TrimSpace(m.Repository+" "+m.Path) + " at commit " + d.nameCommit(m.Commit)}
		if m.Error != "" {
			fact.Message, fact.Reason = m.Error, m.State
			if m.State != catalogue.StateInvalid && m.State != catalogue.StateRemoved {
				fact.Reason = catalogue.StateConflict // the module is usable, but another module.json declares the same name
			}
		}
		e.addFact(fact, d.sourceRemedy())
	}
	if d.catalogue.State != api.CatalogueOK {
		reason := api.ReasonCatalogueSilent
		if d.catalogue.State == api.CatalogueAbsent {
			reason = api.ReasonCatalogueAbsent
		}
		e.addFact(api.Fact{Fact: "seen", At: d.catalogue.Spoke, Reason: reason, Message: d.catalogue.Message}, "mesh doctor")
	}
	if r := d.repository; r != nil && r.Remedy != "" {
		e.addFact(api.Fact{Fact: "seen", At: r.LastSuccess, Reason: r.State, Message: "its repository is not being fetched: " + cmp.Or(r.Message, r.State)}, r.Remedy)
	}
}

// sourceRemedy returns the suggested fix for a module that the catalogue lists as removed, invalid or
// conflicting.
func (d moduleDetails) sourceRemedy() string {
	m := d.module
	switch {
	case m.State != catalogue.StateRemoved && m.State != catalogue.StateInvalid:
		return reasons.ConflictRemedy(m.Module, upload.ModuleOf(m.Repository) == m.Module, m.Rivals)
	case m.State == catalogue.StateInvalid:
		return reasons.Sources.Remedy(m.State)
	case d.repository == nil:
		return "mesh repo add " + m.Repository
	case len(m.Nodes) == 0:
		return "" // removed and unassigned: nothing to fix
	}
	return "mesh stop " + m.Module + ", or commit its folder again" // unassign refuses a module that the scheduler placed
}

// explainBuild adds to e the outcome of the module's last build and its current manifest.
func (d moduleDetails) explainBuild(e *explanation) {
	if b := d.last; b != nil {
		id := b.ID[:12]
		fact := api.Fact{Fact: "built", At: b.Ended, Message: "build " + id + " " + b.State}
		if b.PromotedFrom != "" {
			fact.Message = "promotion " + id + " from " + b.PromotedFrom + ": " + b.StateLabel()
		}
		next := ""
		switch {
		case b.Error != nil:
			fact.Reason, fact.Message = b.Error.Reason, fact.Message+": "+b.Error.Message
			if d.module.State == catalogue.StateFailed {
				next = "mesh builds show " + id + ", then commit a correction, or mesh build " + d.module.Module
			}
		case b.Ended.IsZero() && !d.builderConnected:
			fact.Reason, fact.Message, next = api.NoBuilder, fact.Message+", and no builder is connected", "mesh doctor"
		case b.Ended.IsZero():
			e.suggestNextCommand("mesh builds logs -f " + id)
		}
		e.addFact(fact, next)
	}
	if m := d.module; m.Digest != "" {
		e.addFact(api.Fact{Fact: "published", At: m.Published, Message: "manifest " + m.Digest + " from commit " + d.nameCommit(m.BuiltFrom)}, "")
	}
}

func (d moduleDetails) explainWhyBuildIsNeeded(e *explanation) {
	for _, reason := range d.module.Reasons {
		next := "mesh build --behind"
		switch {
		case reason.Code == catalogue.Suspended:
			next = "" // the resume command was already suggested for an earlier reason
		case d.module.Suspended != "" && d.repository != nil && d.repository.State == "suspended":
			next = "mesh repo resume " + d.module.Repository
		case d.module.Suspended != "":
			next = "mesh module resume " + d.module.Module
		case slices.ContainsFunc(d.module.Reasons, func(r api.Reason) bool { return r.Code == catalogue.NotDeployed }):
			next = "mesh deploy " + d.module.Module
		}
		e.addFact(api.Fact{Fact: "behind", Reason: reason.Code, Message: reason.Message}, next)
	}
}

// explainDeploymentOnNode adds the module's deployment progress on one node to the `mesh why` output: whether
// the module is in the node's declaration, has been pushed, and has been applied.
func (d moduleDetails) explainDeploymentOnNode(e *explanation, node api.Node) {
	name := d.module.Module
	deployed := node.On(name)
	if deployed == nil {
		message, next := "not assigned to "+node.Name, "mesh assign "+name+" --node "+node.Name
		if node.Cordoned != "" {
			message, next = message+", which is "+node.Cordoned, "mesh node uncordon "+node.Name+", which also restores its drained modules"
		}
		e.addFact(api.Fact{Fact: "declared", Reason: api.NotAssigned, Message: message}, next)
		return
	}
	for _, b := range deployed.Blocked {
		e.addFact(api.Fact{Fact: "declared", Reason: b.Reason, Message: "held back from " + node.Name + ": " + b.Message},
			cmp.Or(b.Remedy, "mesh plan "+node.Name))
	}
	if len(deployed.Blocked) > 0 && deployed.Running == "" {
		return
	}
	replica := d.replicaOn(node.Name)
	if replica.State == api.ReplicaStopped {
		e.addFact(api.Fact{Fact: "applied", At: node.AppliedAt, Reason: api.Stopped, Message: "stopped on " + node.Name + " by an operator"}, "mesh start "+name)
		return
	}
	if len(deployed.Blocked) == 0 {
		declared := api.Fact{Fact: "declared", At: node.DeclaredAt, Message: node.Name + " should run " + cmp.Or(deployed.Declared, "none of it")}
		if d.summary.Replicas.Stopped {
			declared.Reason, declared.Message = api.Stopped, node.Name+" should stop it, and has not reported that yet"
		} else if deployed.Pin != nil {
			declared.Message += ": " + deployed.Pin.String() + "; mesh assign " + name + " --node " + node.Name + " --latest unpins it"
		}
		e.addFact(declared, "")
	}
	pushed := api.Fact{Fact: "pushed", At: node.PushedAt, Message: fmt.Sprintf("pushed to %s in generation %d", node.Name, node.Pushed)}
	release := hint.ReleaseBuild(name)
	if deployed.Told != deployed.Declared {
		pushed.Reason, pushed.Message = delivery.DeclarationChanged, "not pushed to "+node.Name+" yet"
		if deployed.Declared == "" {
			release = removeReplicaCommand(d.module)
		}
	} else if onlyConfigChanged(node) {
		pushed.Reason = delivery.DeclarationChanged
		pushed.Message += ", and its configuration changed since"
		release = hint.Apply(name) + ", or mesh plan " + node.Name + " if the change is to another module"
	}
	if node.Suspended != "" {
		pushed.Message += "; it is " + node.Suspended
		release = "mesh node resume " + node.Name + ", then " + release
	}
	e.addFact(pushed, release)
	applied := describeAppliedState(node, *deployed, replica)
	applied.Fault = d.faults[node.Name]
	next := "mesh node show " + node.Name
	switch {
	case applied.Reason == delivery.Silent || applied.Reason == delivery.NeverHeard:
		next = "check that mesh-host is running on " + node.Name + " and can reach the broker"
	case applied.Reason != "" && node.Cause != "" && (deployed.Cause != "" || schema.ModuleOf(node.FailedResource) == name): // this module caused the failure
		next = "correct it and commit, then mesh deploy " + name
	}
	e.addFact(applied, next)
}

// removeReplicaCommand returns the command that removes a module from the nodes to which it is no longer assigned.
func removeReplicaCommand(module api.ModuleStatus) string {
	if len(module.Nodes) == 0 {
		return hint.RemoveReplicas(module.Module)
	}
	return hint.Apply(module.Module)
}

// replicaOn returns the module's replica on a node, or the zero value.
func (d moduleDetails) replicaOn(node string) api.Replica {
	replicas := d.summary.Replicas.Nodes
	if i := slices.IndexFunc(replicas, func(r api.Replica) bool { return r.Node == node }); i >= 0 {
		return replicas[i]
	}
	return api.Replica{}
}

// describeAppliedState describes which version of a module a node runs, and the result of the last push.
func describeAppliedState(node api.Node, deployed api.NodeModule, replica api.Replica) api.Fact {
	fact := api.Fact{Fact: "applied", At: node.AppliedAt, Reason: notAppliedReason(node, deployed, replica)}
	running, verb := cmp.Or(deployed.Running, "none of it"), "runs"
	if fact.Reason == delivery.Silent {
		verb = "is unreachable; at its last report it ran"
	}
	fact.Message = fmt.Sprintf("%s %s %s", node.Name, verb, running)
	switch {
	case len(deployed.Partial) > 0:
		fact.Message = fmt.Sprintf("%s %s part of %s (%s); the last complete release was %s",
			node.Name, verb, deployed.Told, strings.Join(deployed.Partial, ", "), cmp.Or(deployed.Running, "none"))
	case api.ApplyFailed(deployed.Outcome) && deployed.Running == deployed.Told:
		fact.Message += " with its previous configuration"
	case node.Applied == node.Pushed:
		fact.Message += fmt.Sprintf(" (generation %d)", node.Applied)
	}
	switch {
	case fact.Reason != "" && node.Cause != "" && deployed.Told == deployed.Declared:
		fact.Message += "; last apply " + cmp.Or(deployed.Outcome, node.Outcome) + ": " + cmp.Or(deployed.Cause, node.Cause)
	case node.Applied < node.Pushed && !api.ApplyFailed(node.Outcome):
		fact.Message += fmt.Sprintf("; generation %d is not applied yet", node.Pushed)
	case fact.Reason == api.Failing && deployed.Cause != "":
		fact.Message += "; failing: " + deployed.Cause
	}
	return fact
}

// onlyConfigChanged reports whether a node needs a push even though no module has a new version. This happens
// when a setting, a secret or another node changes.
func onlyConfigChanged(node api.Node) bool {
	changed := func(m api.NodeModule) bool { return m.Told != m.Declared }
	return !isCurrentDeclarationPushed(node) && !slices.ContainsFunc(node.Modules, changed)
}

// notAppliedReason returns a reason code if the node is unreachable or is not running the module as declared,
// and "" otherwise.
func notAppliedReason(node api.Node, deployed api.NodeModule, replica api.Replica) string {
	switch {
	case node.State == api.NodeNeverHeard:
		return delivery.NeverHeard
	case node.State == api.NodeSilent, replica.State == api.ReplicaUnreachable:
		return delivery.Silent
	case deployed.State == api.NodeModuleFailing, replica.State == api.ReplicaReady && replica.Fault.Reason != "":
		return api.Failing
	case deployed.Running != deployed.Declared || deployed.Outcome != "":
		return delivery.NotApplied
	}
	return ""
}
