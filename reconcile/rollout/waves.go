package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// patience is how long a node may take for what it was pushed before the rollout pauses.
const patience = 15 * time.Minute

// slack is what two readings of the clock may be apart.
const slack = 200 * time.Millisecond

// reconcile goes on with every rollout that runs.
func reconcile(ctx context.Context, run *extension.Run, _ string) (string, error) {
	var running []api.Rollout
	err := run.Tx(ctx, func(tx pgx.Tx) (err error) {
		running, err = read(ctx, tx, `WHERE state = 'running' ORDER BY created`)
		return err
	})
	if err != nil || len(running) == 0 {
		return extension.Done, err
	}
	list, err := api.NodeList.Do(ctx, run.API, api.None{})
	if err != nil {
		return "", err
	}
	known := map[string]api.Node{}
	for _, node := range list.Nodes {
		known[node.Name] = node
	}
	var failures []error
	for _, rollout := range running {
		if err := advance(ctx, run, rollout, known); err != nil {
			failures = append(failures, fmt.Errorf("rollout %s: %w", rollout.ID, err))
		}
	}
	return extension.Done, errors.Join(failures...)
}

// advance looks at the waves in their order and does the one next thing.
func advance(ctx context.Context, run *extension.Run, rollout api.Rollout, known map[string]api.Node) error {
	end := func(state, message string) error {
		return run.Tx(ctx, func(tx pgx.Tx) error {
			now, err := one(ctx, tx, rollout.ID)
			if err != nil || now.State != api.RolloutRunning {
				return err // an operator was faster
			}
			return settle(ctx, run.Context, tx, rollout.ID, state, message)
		})
	}
	soaked := run.Clock.Now().Add(-time.Duration(rollout.Soak) * time.Second)
	// A node that was forgotten meanwhile is waited for by nobody.
	there := slices.DeleteFunc(rollout.Nodes, func(n api.RolloutNode) bool { return known[n.Node].Name == "" })
	for _, wave := range waves(there) {
		if slices.ContainsFunc(wave, func(n api.RolloutNode) bool { return n.State == api.RolloutWaiting }) {
			problem, err := push(ctx, run, rollout, wave)
			if err == nil && problem != "" {
				return end(api.RolloutPaused, problem)
			}
			return err
		}
		var applied []string
		waits := false
		for _, node := range wave {
			problem, done := look(node, known[node.Node], run.Clock.Now())
			if problem != "" {
				return end(api.RolloutPaused, problem)
			}
			switch {
			case !done:
				waits = true
			case node.State != api.NodeApplied:
				applied, waits = append(applied, node.Node), waits || rollout.Soak > 0
			case node.Since.After(soaked):
				waits = true
			}
		}
		if err := settled(ctx, run, rollout, applied); err != nil || waits {
			return err
		}
	}
	return end(api.RolloutDone, "")
}

// waves are a rollout's nodes, which are in the order of their waves.
func waves(nodes []api.RolloutNode) [][]api.RolloutNode {
	var out [][]api.RolloutNode
	for i, node := range nodes {
		if i == 0 || nodes[i-1].Wave != node.Wave {
			out = append(out, nil)
		}
		out[len(out)-1] = append(out[len(out)-1], node)
	}
	return out
}

// push sends a wave the plans that were shown. What was pushed already is not pushed again, so that a
// controller that ends in between does no harm.
func push(ctx context.Context, run *extension.Run, rollout api.Rollout, wave []api.RolloutNode) (problem string, err error) {
	// An operator may have paused it since it was read. The push is a call of its own: who does so in the same
	// moment still sees this wave go out.
	var running bool
	if err := run.Store.QueryRow(ctx, `SELECT state = 'running' FROM mesh.rollouts WHERE id = $1`, rollout.ID).Scan(&running); err != nil || !running {
		return "", err
	}
	plans := map[string]string{}
	for _, node := range wave {
		if node.State == api.RolloutWaiting {
			plans[node.Node] = node.Hash
		}
	}
	out, err := api.DeliveryPush.Do(ctx, run.API.For(rollout.By), api.PushIn{Plans: plans})
	if err != nil {
		return "", err
	}
	err = run.Tx(ctx, func(tx pgx.Tx) error {
		for _, node := range out.Nodes {
			if node.State != api.NodePushed {
				problem = node.Node + " was not pushed: " + node.Message
				continue
			}
			_, err := tx.Exec(ctx, `UPDATE mesh.rollout_nodes SET state = 'pushed', generation = $3, since = mesh.mesh_now() WHERE rollout = $1 AND node = $2`,
				rollout.ID, node.Node, node.Generation)
			if err != nil {
				return fmt.Errorf("record the push to %s: %w", node.Node, err)
			}
		}
		return nil
	})
	return problem, err
}

// look says what is wrong with a node, or whether it has applied its part.
func look(part api.RolloutNode, node api.Node, now time.Time) (problem string, done bool) {
	switch {
	case api.ApplyFailed(node.State):
		return part.Node + " did not apply it: " + node.Cause, false
	case part.State != api.NodeApplied && node.Applied > part.Generation:
		return fmt.Sprintf("%s: generation %d replaced the rollout's generation %d", part.Node, node.Applied, part.Generation), false
	case node.Applied < part.Generation:
		if now.Sub(part.Since) > patience {
			return part.Node + " has not applied what it was pushed: it is " + node.State, false
		}
		return "", false
	}
	if node.State == api.NodeSilent {
		return part.Node + " stopped reporting after it applied the rollout", false
	}
	for _, module := range node.Modules {
		if module.State == api.NodeModuleFailing {
			return part.Node + ": " + module.Module + " fails: " + module.Cause, false
		}
	}
	return "", true
}

// settled records the nodes that have applied their part, and comes back when they have worked for long
// enough.
func settled(ctx context.Context, run *extension.Run, rollout api.Rollout, applied []string) error {
	if len(applied) == 0 {
		return nil
	}
	return run.Tx(ctx, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, `UPDATE mesh.rollout_nodes SET state = 'applied', since = mesh.mesh_now() WHERE rollout = $1 AND node = ANY($2)`, rollout.ID, applied)
		if err != nil {
			return fmt.Errorf("record what was applied: %w", err)
		}
		// A key of its own: the one that runs now would be due at once.
		again := run.Clock.Now().Add(time.Duration(rollout.Soak)*time.Second + slack)
		return run.Work.Enqueue(ctx, tx, kind, fmt.Sprintf("%s/%d", rollout.ID, again.UnixMilli()), again)
	})
}
