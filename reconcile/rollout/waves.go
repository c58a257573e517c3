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

// applyTimeout is how long a node may take to apply a push before the rollout pauses.
const applyTimeout = 15 * time.Minute

// clockTolerance is added to the wait between rollout waves. Without it, a small clock difference could make
// the next check run just before the wait is over.
const clockTolerance = 200 * time.Millisecond

// reconcileRollouts advances every running rollout.
func reconcileRollouts(ctx context.Context, run *extension.Run, _ string) (string, error) {
	var running []api.Rollout
	err := run.Tx(ctx, func(tx pgx.Tx) (err error) {
		running, err = queryRollouts(ctx, tx, `WHERE state = 'running' ORDER BY created`)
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
		if err := advanceRollout(ctx, run, rollout, known); err != nil {
			failures = append(failures, fmt.Errorf("advance rollout %s: %w", rollout.ID, err))
		}
	}
	return extension.Done, errors.Join(failures...)
}

// advanceRollout checks the waves in order and takes the next step: push a wave, wait, pause or finish.
func advanceRollout(ctx context.Context, run *extension.Run, rollout api.Rollout, known map[string]api.Node) error {
	setState := func(state, message string) error {
		return run.Tx(ctx, func(tx pgx.Tx) error {
			current, err := lockRollout(ctx, tx, rollout.ID)
			if err != nil || current.State != api.RolloutRunning {
				return err // an operator paused or cancelled the rollout after it was read
			}
			return setRolloutState(ctx, run.Context, tx, rollout.ID, state, message)
		})
	}
	switch waiting, problem, err := checkDeferredPush(ctx, run, rollout.ID); {
	case problem != "":
		return setState(api.RolloutPaused, problem)
	case waiting || err != nil:
		return err
	}
	soaked := run.Clock.Now().Add(-time.Duration(rollout.Soak) * time.Second)
	// Skip nodes that have been removed from the mesh.
	remaining := slices.DeleteFunc(rollout.Nodes, func(n api.RolloutNode) bool { return known[n.Node].Name == "" })
	for _, wave := range groupByWave(remaining) {
		if slices.ContainsFunc(wave, func(n api.RolloutNode) bool { return n.State == api.RolloutWaiting }) {
			problem, err := pushWave(ctx, run, rollout, wave)
			if err == nil && problem != "" {
				return setState(api.RolloutPaused, problem)
			}
			return err
		}
		var applied []string
		waiting := false
		for _, node := range wave {
			problem, done := checkNodeProgress(node, known[node.Node], run.Clock.Now())
			if problem != "" {
				return setState(api.RolloutPaused, problem)
			}
			switch {
			case !done:
				waiting = true
			case node.State != api.NodeApplied:
				applied, waiting = append(applied, node.Node), waiting || rollout.Soak > 0
			case node.Since.After(soaked):
				waiting = true
			}
		}
		if err := markNodesApplied(ctx, run, rollout, applied); err != nil || waiting {
			return err
		}
	}
	return setState(api.RolloutDone, "")
}

// groupByWave splits nodes, which must be sorted by wave, into one slice per wave.
func groupByWave(nodes []api.RolloutNode) [][]api.RolloutNode {
	var out [][]api.RolloutNode
	for i, node := range nodes {
		if i == 0 || nodes[i-1].Wave != node.Wave {
			out = append(out, nil)
		}
		out[len(out)-1] = append(out[len(out)-1], node)
	}
	return out
}

// pushWave pushes to each waiting node in a rollout wave, passing the hash of the plan that the operator
// reviewed. It is safe to repeat after a controller crash.
func pushWave(ctx context.Context, run *extension.Run, rollout api.Rollout, wave []api.RolloutNode) (problem string, err error) {
	// An operator may have paused the rollout since it was read, so check its state again. A pause that
	// arrives just after this check is too late to stop this wave.
	var running bool
	in := api.PushIn{Plans: map[string]string{}}
	err = run.Store.QueryRow(ctx, `SELECT state = 'running', retry, whole, no_backup FROM mesh.rollouts WHERE id = $1`, rollout.ID).
		Scan(&running, &in.Retry, &in.Whole, &in.NoBackup)
	if err != nil || !running {
		return "", err
	}
	for _, node := range wave {
		if node.State == api.RolloutWaiting {
			in.Plans[node.Node] = node.Hash
		}
	}
	out, err := api.DeliveryPush.Do(ctx, run.API.For(rollout.By), in)
	if err != nil {
		return "", err
	}
	err = run.Tx(ctx, func(tx pgx.Tx) error {
		for _, node := range out.Nodes {
			if node.State != api.NodePushed {
				problem = node.Node + " was not pushed: " + node.Message
				continue
			}
			_, err := tx.Exec(ctx, `
UPDATE mesh.rollout_nodes SET state = 'pushed', generation = $3, release = $4, since = mesh.mesh_now() WHERE rollout = $1 AND node = $2`,
				rollout.ID, node.Node, node.Generation, node.Release)
			if err != nil {
				return fmt.Errorf("record the rollout's push to node %s: %w", node.Node, err)
			}
		}
		if slices.ContainsFunc(out.Nodes, func(n api.NodePush) bool { return n.Release != 0 }) { // no report announces its progress
			return run.Work.Enqueue(ctx, tx, workKind, periodicKey, time.Time{})
		}
		return nil
	})
	return problem, err
}

// checkNodeProgress reports whether the node has applied the rollout's push and is healthy. A non-empty
// problem means that the rollout must pause.
func checkNodeProgress(target api.RolloutNode, node api.Node, now time.Time) (problem string, done bool) {
	switch {
	case api.ApplyFailed(node.State):
		return target.Node + " did not apply the push: " + node.Cause, false
	case target.State != api.NodeApplied && node.Applied > target.Generation:
		return fmt.Sprintf("%s: generation %d replaced the rollout's generation %d", target.Node, node.Applied, target.Generation), false
	case node.Applied < target.Generation:
		if now.Sub(target.Since) > applyTimeout {
			return target.Node + " has not applied the push in time: its state is " + node.State, false
		}
		return "", false
	}
	if node.State == api.NodeSilent {
		return target.Node + " stopped reporting after it applied the rollout", false
	}
	for _, module := range node.Modules {
		if module.State == api.NodeModuleFailing {
			return target.Node + ": " + module.Module + " is failing: " + module.Cause, false
		}
	}
	return "", true
}

// markNodesApplied records that the nodes have applied the rollout's push. The nodes must now stay healthy
// for the rollout's soak time, so it schedules a check for when that time is up.
func markNodesApplied(ctx context.Context, run *extension.Run, rollout api.Rollout, applied []string) error {
	if len(applied) == 0 {
		return nil
	}
	return run.Tx(ctx, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, `UPDATE mesh.rollout_nodes SET state = 'applied', since = mesh.mesh_now() WHERE rollout = $1 AND node = ANY($2)`, rollout.ID, applied)
		if err != nil {
			return fmt.Errorf("record which nodes have applied the rollout's push: %w", err)
		}
		// Check the rollout again when the pause between waves ends. Add a timestamp to get a new work queue
		// key, because re-enqueuing the current key would run the check immediately.
		soakEnd := run.Clock.Now().Add(time.Duration(rollout.Soak)*time.Second + clockTolerance)
		return run.Work.Enqueue(ctx, tx, workKind, fmt.Sprintf("%s/%d", rollout.ID, soakEnd.UnixMilli()), soakEnd)
	})
}
