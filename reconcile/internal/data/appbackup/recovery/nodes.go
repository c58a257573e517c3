package recovery

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	protocol "github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/desired"
	"github.com/mesh-control/mesh/schema"
)

// recoverer advances the recovery within one transaction.
type recoverer struct {
	Controller
	*Progress
	c        *extension.Context
	data     *survey.Survey
	sections map[string]extension.Section
	blocked  map[string]api.Blocked // by module: why a lost node cannot be sent it
}

// CollectSections returns the extensions' additions to the declarations that may still be sent.
func (r *Progress) CollectSections(ctx context.Context, c *extension.Context) (map[string]extension.Section, error) {
	labels, err := store.Value[map[string]map[string]string](ctx, c.Store, "read the nodes' labels",
		`SELECT coalesce(jsonb_object_agg(name, labels), '{}') FROM mesh.nodes`)
	if err != nil {
		return nil, err
	}
	sections := map[string]extension.Section{}
	for name := range labels {
		if node := r.Nodes[name]; node == nil || (node.isFinished() && !node.Lost) {
			continue
		}
		if sections[name], err = c.Sections(ctx, extension.Node{Name: name, Labels: labels[name]}); err != nil {
			return nil, err
		}
	}
	return sections, nil
}

func (n *recoveredNode) isFinished() bool { return n.State == api.StepDone && len(n.Unsent) == 0 }

// getsNewestBuild keeps a new machine from returning to an earlier release, whose host would get no restore.
func (n *recoveredNode) getsNewestBuild(module string) bool {
	return n.Lost && n.Outdated && slices.Contains(schema.UpgradeModules, module)
}

// Advance takes each step as far as it can go, and reports whether the caller should soon call it again. sections is the
// result of [Progress.CollectSections].
func (r *Progress) Advance(
	ctx context.Context, c *extension.Context, tx pgx.Tx, controller Controller, sections map[string]extension.Section,
) (again bool, _ error) {
	data, err := survey.Take(ctx, tx)
	if err != nil {
		return false, err
	}
	before := r.steps()
	pass := recoverer{Controller: controller, Progress: r, c: c, data: data, sections: sections, blocked: map[string]api.Blocked{}}
	if err := pass.advanceAll(ctx, tx); err != nil {
		return false, fmt.Errorf("advance the recovery: %w", err)
	}
	return r.IsWorking() || !slices.Equal(before, r.steps()), nil
}

func (r recoverer) advanceAll(ctx context.Context, tx pgx.Tx) error {
	for _, name := range slices.Sorted(maps.Keys(r.Nodes)) {
		if node := r.Nodes[name]; !node.isFinished() {
			if err := node.attempt(ctx, tx, func(tx pgx.Tx) error { return r.advanceNode(ctx, tx, name, node) }); err != nil {
				return err
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(r.Modules)) {
		if m := r.Modules[name]; m.State != api.StepDone {
			if err := m.attempt(ctx, tx, func(tx pgx.Tx) error { return r.advanceModule(ctx, tx, name, m) }); err != nil {
				return err
			}
		}
	}
	for _, m := range r.Modules {
		if r.mayStartAgain(m) {
			m.step, m.Release = step{State: api.StepPending}, ""
		}
	}
	if r.Scheduled || r.IsWorking() {
		return nil
	}
	r.Scheduled = true // the schedule skips the modules whose data is still incomplete
	return r.Backups.ResumeSchedule(ctx, tx, r.c.Clock.Now())
}

// attempt runs fn in a savepoint. An [api.Error] fails the step.
func (s *step) attempt(ctx context.Context, tx pgx.Tx, fn func(pgx.Tx) error) error {
	err := pgx.BeginFunc(ctx, tx, fn)
	if refusal, refused := errors.AsType[*api.Error](err); refused {
		s.set(api.StepFailed, strings.TrimSuffix(refusal.Message+"; "+refusal.Remedy, "; "))
		return nil
	}
	return err
}

func (r recoverer) advanceNode(ctx context.Context, tx pgx.Tx, name string, node *recoveredNode) error {
	if !slices.ContainsFunc(r.data.Mesh.Nodes, func(n compose.Node) bool { return n.Name == name }) {
		node.Unsent = nil
		node.set(api.StepDone, "has been removed")
		return nil
	}
	last, err := delivery.ReadPushed(ctx, tx, name)
	if err != nil {
		return err
	}
	if node.Lost && last.Restored && HasSurvived(last) { // the operator was mistaken, and no backup may replace its data
		if err := r.withdrawLoss(ctx, r.c, tx, r.data, name); err != nil {
			return err
		}
	}
	switch obstacle := r.nodeObstacle(name, node, last); {
	case name == r.FirstNode && !hasReported(last) && r.c.Clock.Now().Sub(r.Started) < stallTimeout:
		node.set(api.StepRunning, "waiting for its first report")
	case obstacle != "":
		node.set(api.StepDeferred, obstacle)
	case node.Lost:
		return r.reinstall(ctx, tx, node, last)
	case last.Restored && !HasSurvived(last) && len(last.Resources()) > 0:
		return failure("is a new machine; to restore its data, repeat the recovery's command with --lost " + name)
	case last.Restored && protocol.RunningGeneration(last.Report) > last.Generation:
		return r.reconnectChanged(ctx, tx, node, last)
	default:
		if last.Restored {
			if _, err := r.send(ctx, tx, last, last.Set, slices.Collect(maps.Keys(node.Versions))); err != nil {
				return err
			}
		}
		node.set(api.StepDone, "has reconnected")
	}
	return nil
}

// nodeObstacle returns why a node cannot be sent a declaration, with the remedy, or "".
func (r recoverer) nodeObstacle(name string, node *recoveredNode, last parts.Node) string {
	switch conflicts := r.data.Conflicts.On(name); {
	case !hasReported(last) && name == r.FirstNode:
		return "has not reported; see mesh-genesis status there"
	case !hasReported(last) && node.Lost:
		return "is lost; join another machine with the line from mesh node invite " + name + " --rejoin"
	case !hasReported(last):
		return "has not reported; if the mesh has a new address, run the line from mesh node invite " + name + " --rejoin there"
	case len(conflicts) > 0:
		return conflicts[0].String() + "; " + conflicts[0].Remedy()
	case !node.Lost && !last.Restored:
	case last.Suspended != "":
		return "is " + last.Suspended + "; mesh node resume " + name
	case node.Lost:
	case hidesChanges(last):
		return fmt.Sprintf("has a host that is too old to report changes after the backup; compare with mesh plan %s, and run mesh push %[1]s", name)
	}
	return ""
}

// hidesChanges reports whether a surviving node may have been changed after the backup, and its host cannot return its declaration.
func hidesChanges(last parts.Node) bool {
	running := protocol.RunningGeneration(last.Report)
	if running == 0 {
		return HasSurvived(last)
	}
	return running > last.Generation && last.Report.Protocol() < schema.Protocol
}

// reinstall sends a lost node's new machine the modules that it ran. Those without their data are stopped, so they get no container.
func (r recoverer) reinstall(ctx context.Context, tx pgx.Tx, node *recoveredNode, last parts.Node) error {
	base := last.Set
	if last.Restored { // its secrets are sealed to the old machine
		base = parts.Set{Node: last.Node}
	}
	unsent := slices.DeleteFunc(slices.Clone(node.Unsent), func(module string) bool {
		return base.Has(module) || !slices.Contains(r.data.Assigned[module], last.Node) // an operator has deployed or removed it
	})
	ready := slices.DeleteFunc(slices.Clone(unsent), func(module string) bool { return r.awaitedMember(module) != "" })
	if len(ready) > 0 || node.State != api.StepDone {
		sent, err := r.send(ctx, tx, last, base, ready)
		if err != nil {
			return err
		}
		unsent = without(unsent, sent)
	}
	node.Unsent = unsent
	node.set(api.StepDone, "has been replaced")
	return nil
}

// awaitedMember returns a member of postgres-cluster that must learn the new addresses before a module can become healthy, or "".
func (r recoverer) awaitedMember(module string) string {
	inCluster := func(d api.BackupPart) bool { return d.Node == dbcluster.AllMembers }
	if module != dbcluster.Module && module != dbcluster.Proxy && !slices.ContainsFunc(r.usedDatabases(module), inCluster) {
		return ""
	}
	for _, member := range r.data.Assigned[dbcluster.Module] {
		if node := r.Nodes[member]; node != nil && node.State != api.StepDone {
			return member
		}
	}
	return ""
}

func (r recoverer) usedDatabases(module string) []api.BackupPart {
	databases := r.data.Databases(module)
	for _, provision := range slices.Sorted(maps.Keys(r.data.Mesh.Shares[module])) {
		databases = append(databases, r.data.WithProvision(r.data.Databases(r.data.Mesh.Shares[module][provision]), provision)...)
	}
	return databases
}

// send pushes base with the given modules at their backed-up versions, composed for the present addresses and keys. Unlike a push,
// it deploys no pending change and runs no release job. It returns the modules that could be composed.
func (r recoverer) send(ctx context.Context, tx pgx.Tx, last parts.Node, base parts.Set, modules []string) (sent []string, _ error) {
	node, versions := r.Nodes[last.Node], map[string]parts.Version{}
	for _, module := range modules {
		if !node.getsNewestBuild(module) {
			versions[module] = node.Versions[module]
		}
	}
	if last.Restored && slices.Contains(modules, "builder") {
		if err := r.ReaddressBuilder(ctx, tx, last.Node); err != nil {
			return nil, err
		}
	}
	drafts, err := r.Composer.Draft(ctx, r.c, tx, desired.Request{Node: last.Node, Sections: r.sections[last.Node], Versions: versions})
	if err != nil {
		return nil, err
	}
	draft := drafts[0]
	sent = slices.DeleteFunc(slices.Clone(modules), func(module string) bool { return !draft.Has(module) })
	for _, b := range draft.Blocked {
		sent, r.blocked[b.Module] = without(sent, []string{b.Module}), b
	}
	if len(sent) == 0 && node.State == api.StepDone {
		return nil, nil
	}
	next := draft.Set
	for _, module := range without(append(base.Modules(), draft.Modules()...), sent) {
		next = next.WithModule(base, module)
	}
	_, err = r.Delivery.Send(ctx, r.c, tx, delivery.Origin{By: r.By}, delivery.UpdateTo(last, r.withValidGrants(next, base)))
	if err != nil {
		return nil, err
	}
	return sent, r.c.Work.EnqueueMany(ctx, tx, extension.ComposeKind, append(draft.Stale, last.Node))
}

// withValidGrants returns next with the grants of base, and the new ones of the replicas that ran. A new machine's first declaration
// has none for a lost database: its provider would refuse them until the restore has created it.
func (r recoverer) withValidGrants(next, base parts.Set) parts.Set {
	neverRan := next.Grants(func(g schema.GrantID) bool {
		return r.Nodes[g.Node] == nil || r.Nodes[g.Node].Versions[g.Consumer].Manifest == ""
	})
	dropped := base.Grants(func(g schema.GrantID) bool {
		_, composed := next.Resource(g.String())
		return !composed
	})
	next = next.WithGrants(base, append(neverRan, dropped...))
	node := r.Nodes[next.Node]
	if !node.Lost {
		return next
	}
	if node.State != api.StepDone {
		base = parts.Set{}
	}
	return next.WithGrants(base, next.Grants(func(g schema.GrantID) bool {
		isServed := func(d api.BackupPart) bool { return d.Provider == g.Provider }
		return slices.ContainsFunc(r.lostParts(r.data, r.usedDatabases(g.Consumer)), isServed)
	}))
}
