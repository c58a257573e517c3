package delivery

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
	"github.com/mesh-control/mesh/schema"
)

// Releaser turns a push into releases of the changed modules. The built-in releases extension implements it.
type Releaser interface {
	// ReadUnfinished returns what a push must know about the releases that precede it.
	ReadUnfinished(ctx context.Context, q inventory.Queryer) (Unfinished, error)
	// PlanModules returns the releases that pushing the nodes would start. It changes nothing.
	PlanModules(ctx context.Context, c *extension.MethodContext, in api.PushIn, nodes []Reviewed) ([]api.ReleasePlan, error)
	// StartPush returns a result for each node in the plans. The caller has locked the assignments.
	StartPush(ctx context.Context, c *extension.MethodContext, in api.PushIn) ([]api.NodePush, error)
}

// UseReleaser must be called before the API is served. Without a Releaser, a push sends whole nodes at once.
func (d *Delivery) UseReleaser(r Releaser) { d.releaser = r }

// Unfinished describes the releases that are queued or running.
type Unfinished struct {
	// Targets holds, by node and module, the state that the module's last release will send.
	Targets map[string]map[string]splice.State
	// Scaled lists the modules whose desired numbers of copies last only if a release succeeds.
	Scaled []string
}

func (d *Delivery) readUnfinished(ctx context.Context, q inventory.Queryer) (Unfinished, error) {
	if d.releaser == nil {
		return Unfinished{}, nil
	}
	return d.releaser.ReadUnfinished(ctx, q)
}

// readScope is [readPushScope] with the unfinished releases.
func (d *Delivery) readScope(ctx context.Context, q inventory.Queryer, selected *selection, nodes []string, retry bool) (pushScope, error) {
	unfinished, err := d.readUnfinished(ctx, q)
	if err != nil {
		return pushScope{}, err
	}
	return readPushScope(ctx, q, unfinished, selected, nodes, retry)
}

// unwanted returns the modules that are as desired in a node's last push, but to which a release is about to send another version.
func (u Unfinished) unwanted(last, next splice.State, blocked []api.Blocked) (modules []string) {
	for module, target := range u.Targets[next.Node] {
		held := slices.ContainsFunc(blocked, func(b api.Blocked) bool { return b.Module == module })
		if !held && splice.SameModule(last, next, module) && target.Version(module).Key() != next.Version(module).Key() {
			modules = append(modules, module)
		}
	}
	slices.Sort(modules)
	return modules
}

// CompactPushed is a [Pushed] that takes little memory.
type CompactPushed struct {
	State     splice.Compact
	Report    schema.Report
	Suspended string
	Restored  bool
}

// Compact returns p with its resources stored in the compactor.
func (p Pushed) Compact(compactor *splice.Compactor) CompactPushed {
	return CompactPushed{State: compactor.Compact(p.State), Report: p.Report, Suspended: p.Suspended, Restored: p.Restored}
}

// Expand reverses [Pushed.Compact].
func (p CompactPushed) Expand() Pushed { return p.with(p.State.Expand()) }

// Select is like Expand; see [splice.Compact.Select].
func (p CompactPushed) Select(modules ...string) Pushed { return p.with(p.State.Select(modules...)) }

func (p CompactPushed) with(state splice.State) Pushed {
	return Pushed{State: state, Report: p.Report, Suspended: p.Suspended, Restored: p.Restored}
}
