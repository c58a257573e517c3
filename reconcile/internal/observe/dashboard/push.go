package dashboard

import (
	"cmp"
	"maps"
	"slices"
	"strconv"

	"github.com/mesh-control/mesh/reconcile/api"
)

func pushURL(id int64) string { return "/pushes/" + strconv.FormatInt(id, 10) }

// loadPush returns the push in the path.
func (r *request) loadPush() (api.Release, error) {
	id, err := r.pathNumber("push")
	if err != nil {
		return api.Release{}, err
	}
	push, err := call(r, api.ReleaseWatch, api.ReleaseWatchIn{ID: id, After: -1})
	if err != nil {
		return push, err
	}
	if push.Module != "" {
		return push, errNoPage
	}
	return push, nil
}

// pushProgress is what the page of a push shows.
type pushProgress struct {
	Push    api.Release
	State   string // unlike that of Push, it waits for the nodes' results
	Modules []api.PushPart
	Pager   pager
	Nodes   []api.NodePush // those that need attention
}

func pushPage(r *request) (page, error) {
	push, err := r.loadPush()
	if err != nil {
		return page{}, err
	}
	p := pushProgress{Push: push, State: push.State}
	urgency := []tone{toneBad, toneBusy, toneWarning, toneIdle, toneOK}
	slices.SortStableFunc(push.Parts, func(a, b api.PushPart) int {
		return slices.Index(urgency, progressTone(a.State)) - slices.Index(urgency, progressTone(b.State))
	})
	if p.Modules, p.Pager, err = paginate(r, push.Parts); err != nil {
		return page{}, err
	}
	sent := push.PushedGenerations()
	maps.DeleteFunc(sent, func(_ string, generation int64) bool { return generation == 0 })
	if push.Done() && len(sent) > 0 {
		results, err := callIfAllowed(r, api.DeliveryWatch, api.DeliveryWatchIn{Generations: sent, NoWait: true})
		if err != nil {
			return page{}, err
		}
		p.addNodes(results.Nodes)
	}
	return page{template: "push", Title: "Push #" + strconv.FormatInt(push.ID, 10), Data: p}, nil
}

func (p *pushProgress) addNodes(results []api.NodePush) {
	for _, node := range results {
		if node.State != api.NodeApplied || len(node.Warnings) > 0 {
			p.Nodes = append(p.Nodes, node)
		}
		switch {
		case p.State == api.ReleaseFailed, node.State == api.NodeApplied, node.State == api.PushSuperseded:
		case node.State == api.PushWaiting, node.State == api.NodePushed:
			p.State = api.ReleaseUnconfirmed
		default:
			p.State = api.ReleaseFailed
		}
	}
}

// nodePushPage shows a push that releases no module, like an operation of one step.
func nodePushPage(r *request) (page, error) {
	generation, err := r.pathNumber("generation")
	if err != nil {
		return page{}, err
	}
	node := r.backToNode()
	out, err := call(r, api.DeliveryWatch, api.DeliveryWatchIn{Generations: map[string]int64{node.Label: generation}, NoWait: true})
	if err != nil {
		return page{}, err
	}
	if len(out.Nodes) == 0 {
		return page{}, api.NoNode(node.Label)
	}
	p := operationProgress{State: api.OperationRunning, Step: api.DrainPush, Back: node, Again: node.URL + "/push"}
	if out.Done {
		if p.State, p.Error = api.OperationSucceeded, pushError(out.Nodes[0]); p.Error != nil {
			p.State = api.OperationFailed
		}
	}
	p.addSteps(api.DrainPush)
	return page{template: "operation", Title: "Push " + node.Label, Data: p}, nil
}

// pushError returns nil if the node has applied the push, and no module was held back.
func pushError(push api.NodePush) *api.Error {
	failure := &api.Error{Code: api.CodeBlocked, Remedy: cmp.Or(push.Message, api.Messages(push.Blocked))}
	switch {
	case push.State != api.NodeApplied:
		failure.Message = "the push to " + push.Node + " ended as " + push.State
	case len(push.Blocked) > 0:
		failure.Message = "the push held back " + count(len(push.Blocked), "module") + " on " + push.Node
	default:
		return nil
	}
	return failure
}
