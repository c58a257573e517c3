package plan

import (
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/schema"
)

// Selection specifies what a push may send.
type Selection struct {
	Nodes []string // nil for all
	// Modules is nil for all. The others keep their parts, and do not affect the plan's hashes.
	Modules map[string]bool
	// Providers are also sent, to the nodes on which they are a new dependency. Sections also sends what belongs to no module.
	Providers map[string]bool
	Sections  bool

	Retry      bool // try the versions that have failed before
	RollsBack  bool // the push rolls a node back, which no volume and no rollout prevents
	Unreviewed bool // nobody has seen a plan, so there is none that the push must match
	IsRollout  bool // the push carries out a rollout, which has its nodes to itself
}

func (s Selection) selects(module string) bool { return s.Modules == nil || s.Modules[module] }

// KeepSelected returns the reasons that concern the selected modules.
func (s Selection) KeepSelected(blocked []api.Blocked) []api.Blocked {
	return slices.DeleteFunc(slices.Clone(blocked), func(b api.Blocked) bool { return !s.selects(b.Module) })
}

// Pending has the further facts that decide what a push holds back.
type Pending struct {
	Mesh
	// Unfinished holds, by node and module, what the module's last queued or running release will send.
	Unfinished map[string]map[string]parts.Set
	// Scaled lists the modules whose desired numbers of copies last only if a release succeeds.
	Scaled       []string
	LeftVolumes  map[Replica]api.Blocked
	Moves        []AddressMove
	Replacements []Replacement
	Silent       []string          // the nodes that have not reported since the mesh was restored
	Rollouts     map[string]string // by node: the unfinished rollout that it has yet to apply
}

// Chooser decides which of the nodes' wanted parts a push sends. It is safe for concurrent use.
type Chooser struct {
	Pending
	Selection Selection
	busy      map[string]api.Blocked // by module
	linked    map[string]api.Blocked // by module: those that stay because another one does
}

// NewChooser requires pending to have the nodes of its moves and replacements too.
func NewChooser(pending Pending, selection Selection) *Chooser {
	c := &Chooser{Pending: pending, Selection: selection, busy: pending.busyModules(), linked: map[string]api.Blocked{}}
	for _, k := range c.Kept {
		c.linked[k.Module] = k.Blocked()
	}
	for _, r := range c.Replacements {
		c.holdUntilReplaced(r)
	}
	for range c.Moves { // a consumer can be the provider of another move
		for _, move := range c.Moves {
			c.holdTogether(move)
		}
	}
	return c
}

// busyModules returns why a push must leave alone each module that is being restored, moved, removed or scaled, or is left incomplete.
func (p Pending) busyModules() map[string]api.Blocked {
	busy := map[string]api.Blocked{}
	for _, module := range p.Scaled {
		busy[module] = api.Blocked{
			Module: module, Reason: beingScaled, Message: "it is being scaled", Remedy: "push again when that has ended; mesh status shows it",
		}
	}
	for module, refusal := range p.Incomplete {
		busy[module] = api.Blocked{Module: module, Reason: dataBusy, Message: refusal.Message, Remedy: refusal.Remedy}
	}
	for module, hold := range p.Holds {
		busy[module] = api.Blocked{Module: module, Reason: dataBusy, Message: hold.String() + " is in progress", Remedy: hold.Remedy()}
		if hold.Kind == moduledata.UnfinishedRemoval {
			busy[module] = api.Blocked{Module: module, Reason: dataDeleted, Message: "its removal did not finish", Remedy: hold.Remedy()}
		}
	}
	return busy
}

// Choice is what a push gives one node. The plan shows it, and the push sends it.
type Choice struct {
	Last parts.Node
	Next parts.Set // the wanted parts, except those that are held back or not selected
	// Blocked explains the selected modules that keep their version.
	Blocked []api.Blocked
	// RolledBack lists the modules whose wanted version has failed before. They are among Blocked unless the push retries them.
	RolledBack []string
	// Reverted lists the modules that are as wanted, but to which an unfinished release is about to send another version.
	Reverted []string
	// Idle is set if a selection of modules leaves the node as it is.
	Idle bool

	held      []api.Blocked // like Blocked, for all modules
	postponed []string      // the modules that are held back for another cause than a failure
	isWanted  bool          // Next joins to the composed declaration
}

// Choose requires the node to have been composed.
func (c *Chooser) Choose(node string) Choice {
	last := c.Nodes[node]
	choice := Choice{Last: last, Next: last.Wanted, held: slices.Clone(last.Blocked), isWanted: true}
	for _, b := range last.Blocked {
		if a, isRecorded := last.Assignment(b.Module); isRecorded && choice.Next.Has(b.Module) { // it keeps running with its old settings
			choice.Next = choice.Next.WithAssignment(b.Module, a)
		}
	}
	c.leaveOutHeld(&choice)
	c.leaveOutDeleted(&choice)
	c.leaveOutRejected(&choice)
	c.leaveOutSections(&choice)
	if !choice.isWanted {
		choice.Next = choice.Next.Arranged(last.Wanted, last.Set) // a module that only stays keeps its position
	}
	choice.Blocked = c.Selection.KeepSelected(choice.held)
	choice.Reverted = c.findReverted(choice)
	return choice
}

// keep leaves a module, and the grants for it, as they are in from.
func (c *Choice) keep(from parts.Set, module string) {
	c.Next = c.Next.WithConsumer(from, module)
	c.isWanted = false
}

func (c *Chooser) leaveOutHeld(choice *Choice) {
	last := choice.Last
	kept := last.Set
	if last.Restored { // its last declaration is the backup's, which still runs the modules whose data has been lost since
		for module := range c.Incomplete {
			kept = kept.WithoutWorkloads(module)
		}
	}
	for _, module := range parts.Changed(kept, choice.Next) {
		reason, isHeld := c.findHold(last, module)
		if !isHeld || reason.Reason == dataDeleted {
			continue
		}
		// A consumer without a change of its own is not behind: it has the address that works.
		if reason.Reason != awaitsProvider || last.Version(module).Key() != choice.Next.Version(module).Key() {
			choice.held = append(choice.held, reason)
		}
		choice.postponed = append(choice.postponed, module)
		choice.keep(kept, module)
	}
}

// findHold returns why a changed module stays as it is on a node. One that is not selected has no reason, because no result shows it.
func (c *Chooser) findHold(last parts.Node, module string) (api.Blocked, bool) {
	if reason, isBusy := c.busy[module]; isBusy {
		return reason, true
	}
	if reason, leavesData := c.LeftVolumes[Replica{module, last.Node}]; leavesData && !c.Selection.RollsBack {
		return reason, true
	}
	if reason, isLinked := c.linked[module]; isLinked {
		return reason, true
	}
	return api.Blocked{Module: module}, !c.Selection.selects(module) && !c.isNewDependency(last, module)
}

func (c *Chooser) isNewDependency(last parts.Node, module string) bool {
	a, _ := last.Wanted.Assignment(module)
	return c.Selection.Providers[module] && !last.Has(module) && a.Origin == inventory.OriginBrought
}

// leaveOutDeleted removes the modules whose data is partly deleted. After a restore of the mesh, even the last declaration can have one.
func (c *Chooser) leaveOutDeleted(choice *Choice) {
	for _, module := range sortedKeys(c.busy) {
		if c.busy[module].Reason != dataDeleted {
			continue
		}
		hasGrants := len(choice.Next.Grants(func(g schema.GrantID) bool { return g.Consumer == module })) > 0
		if hasGrants || len(choice.Next.ResourcesOf(module)) > 0 {
			choice.held = append(choice.held, c.busy[module])
			choice.postponed = append(choice.postponed, module)
			choice.keep(parts.Set{}, module)
		}
	}
}

func (c *Chooser) leaveOutRejected(choice *Choice) {
	for _, module := range choice.Next.Modules() {
		reason := c.Rejections.Find(choice.Last, choice.Next, module)
		if reason == nil {
			continue
		}
		if c.Selection.selects(module) {
			choice.RolledBack = append(choice.RolledBack, module)
		}
		if c.Selection.Retry {
			continue
		}
		choice.held = append(choice.held, *reason)
		if !parts.SameModule(choice.Last.Set, choice.Next, module) {
			choice.keep(choice.Last.Set, module)
		}
	}
}

// leaveOutSections completes the choice for a selection of modules.
func (c *Chooser) leaveOutSections(choice *Choice) {
	if c.Selection.Modules == nil {
		return
	}
	last := choice.Last
	differ := !parts.SameSections(last.Set, choice.Next)
	retries := c.Selection.Retry && len(choice.RolledBack) > 0
	sendsSections := c.Selection.Sections && differ
	choice.Idle = !sendsSections && !retries && len(parts.Changed(last.Set, choice.Next)) == 0
	if !differ || c.Selection.Sections || last.Generation == 0 {
		return
	}
	choice.Next = choice.Next.WithSections(last.Set)
	choice.isWanted = false
	if !choice.Idle { // as in a deploy
		choice.Next = choice.Next.WithAddresses(last.Wanted)
	}
}

func (c *Chooser) findReverted(choice Choice) (modules []string) {
	for module, target := range c.Unfinished[choice.Last.Node] {
		isLeft := !c.Selection.selects(module) || len(blockedOf(choice.Blocked, module)) > 0
		isAsWanted := parts.SameModule(choice.Last.Set, choice.Next, module)
		if !isLeft && isAsWanted && target.Version(module).Key() != choice.Next.Version(module).Key() {
			modules = append(modules, module)
		}
	}
	slices.Sort(modules)
	return modules
}

// DeclarationHash returns the hash that the node's declaration has after the push.
func (c Choice) DeclarationHash() string {
	if c.isWanted {
		return c.Last.WantedHash
	}
	return c.Next.Join().Hash
}

// IsBehind reports whether the node needs the push. A change that is held back needs none.
func (c Choice) IsBehind() bool {
	return c.Last.Generation == 0 || c.Last.Restored || !c.Last.HasAppliedLastPush() || c.DeclarationHash() != c.Last.Hash
}
