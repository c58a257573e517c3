package delivery

import (
	"context"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/splice"
	"github.com/mesh-control/mesh/reconcile/inventory"
)

// Releaser turns a push into releases of the changed modules. The built-in releases extension implements it.
type Releaser interface {
	// PlanModules returns the releases that pushing the plans would start. It changes nothing.
	PlanModules(ctx context.Context, c *extension.MethodContext, in api.PushIn) ([]api.ReleasePlan, error)
	// StartPush returns a result for each node in the plans. The caller has locked the assignments.
	StartPush(ctx context.Context, c *extension.MethodContext, in api.PushIn) ([]api.NodePush, error)
}

// UseReleaser must be called before the API is served. Without a Releaser, a push sends whole nodes at once.
func (d *Delivery) UseReleaser(r Releaser) { d.releaser = r }

// Reviewed is a node's part of a push. It may be sent if its result's state is [api.NodePushed].
type Reviewed struct {
	Result api.NodePush
	Last   Pushed       // with a shortened report
	Next   splice.State // the reviewed declaration, without the changes that are held back
	Retry  []string     // the modules whose version has failed before
}

// ReadReviewed checks that the nodes' composed declarations still have the hashes in plans. The result is sorted by node.
func ReadReviewed(ctx context.Context, q inventory.Queryer, plans map[string]string, retry bool) ([]Reviewed, error) {
	var all []Reviewed
	for nodes := range slices.Chunk(slices.Sorted(maps.Keys(plans)), batchSize) {
		in, err := readPushInputs(ctx, q, nodes, false)
		if err != nil {
			return nil, err
		}
		checked, err := in.checkPushes(nodes, plans, retry)
		if err != nil {
			return nil, err
		}
		all = append(all, checked...)
	}
	return all, nil
}

// WorkflowPush was the kind of workflow that sent a push after its providers and release jobs.
//
// Deprecated: No such workflow is started; see [Releaser].
const WorkflowPush = "push"

// Push was the input of a [WorkflowPush].
//
// Deprecated: See [Reviewed].
type Push struct {
	Targets []splice.State
	By      string
	Retry   bool
	Last    map[string]Pushed // for the node of each target
}

// CompleteTarget returns a node's entry in Targets.
func (p Push) CompleteTarget(node string) (splice.State, error) {
	i := slices.IndexFunc(p.Targets, func(s splice.State) bool { return s.Node == node })
	if i < 0 {
		return splice.State{}, api.NoNode(node)
	}
	return p.Targets[i], nil
}
