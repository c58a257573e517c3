package operations

import (
	"cmp"
	"context"
	"encoding/json"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// restartTask restarts a module on each node once it is healthy on the previous one.
type restartTask struct {
	Target api.Target `json:"target"`
	Nodes  []string   `json:"nodes,omitempty"` // in the order of the operation's commands
}

func (s *service) startRestart(ctx context.Context, c *extension.MethodContext, in api.Target) (api.Operation, error) {
	if in.Module == "" {
		return api.Operation{}, &api.Error{Code: api.CodeInvalidInput, Message: "a restart needs a module"}
	}
	op, err := s.start(ctx, c, api.Operation{Kind: api.KindRestart, Module: in.Module, Node: in.Node}, &restartTask{Target: in})
	if err != nil {
		return api.Operation{}, err
	}
	return op.Operation, nil
}

func (t *restartTask) advance(ctx context.Context, r *runner) error {
	if t.Nodes == nil {
		if err := t.listNodes(ctx, r); err != nil {
			return err
		}
	}
	for i, node := range t.Nodes {
		if err := t.restartOn(ctx, r, i, node); err != nil {
			return err
		}
	}
	return nil
}

// listNodes first waits for earlier restarts, because two at once could stop every replica.
func (t *restartTask) listNodes(ctx context.Context, r *runner) error {
	earlier, err := query(ctx, r.Store, `finished_at IS NULL AND module = $1 AND status->>'kind' = $2 AND id < $3`, r.Module, r.Kind, r.ID)
	if err != nil {
		return err
	}
	if len(earlier) > 0 {
		return r.wait("waiting for the restart that " + earlier[0].By + " started")
	}
	running, err := api.ResourceRunning.Do(ctx, r.asRequester(), t.Target)
	if err != nil {
		return err
	}
	for _, n := range running.Nodes {
		t.Nodes = append(t.Nodes, n.Node)
	}
	r.Applying = true
	return nil
}

func (t *restartTask) restartOn(ctx context.Context, r *runner, index int, node string) error {
	if index == len(r.Commands) {
		if err := r.saveProgress(ctx); err != nil { // fails if the operation was cancelled
			return err
		}
		target := t.Target
		target.Node = node
		sent, err := api.ResourceRestart.Do(ctx, r.once(node), target)
		if err != nil {
			return err
		}
		r.Commands = append(r.Commands, sent.Commands...)
	}
	sent := &r.Commands[index]
	if !sent.Ended {
		// No state has this token, so the call does not wait.
		now, err := api.CommandWatch.Do(ctx, r.asRequester(), api.CommandWatchIn{IDs: []string{sent.ID}, Known: "none"})
		if err != nil {
			return err
		}
		if len(now.Commands) == 0 {
			return api.NoNode(node)
		}
		*sent = now.Commands[0]
	}
	switch {
	case !sent.Ended:
		return r.wait(strings.TrimSuffix("restarting on "+node+": "+sent.Note, ": "))
	case sent.State != command.StateSucceeded:
		return &api.Error{Code: api.CodeConflict, Message: r.Name() + " failed on " + node + ": " + restartFailure(*sent), Remedy: "mesh status " + r.Module}
	}
	return nil
}

// restartFailure returns the first line of the host's explanation.
func restartFailure(c api.Command) string {
	var result command.RestartOut
	_ = json.Unmarshal(c.Result, &result) // a command that never ran has no result
	for _, resource := range result.Resources {
		if resource.State == command.StateFailed {
			cause, _, _ := strings.Cut(resource.Message, "\n")
			return strings.TrimSuffix(resource.Resource+": "+cause, ": ")
		}
	}
	return cmp.Or(c.Message, c.State)
}

func (t *restartTask) cleanUp(ctx context.Context, c *extension.Context, tx pgx.Tx, op *operation) error {
	if op.Error == nil || len(op.Commands) == 0 {
		return nil
	}
	for _, node := range t.Nodes[len(op.Commands):] {
		op.note("%s was skipped", node)
	}
	if op.Commands[0].State == command.StateSucceeded {
		op.markPartlyDone("")
	}
	return c.Commands.Cancel(ctx, tx, op.Commands[len(op.Commands)-1].ID)
}
