package releases

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// rolloutWork names the reconciler, whose only key stands for all rollouts.
const (
	rolloutWork = "rollout"
	allRollouts = "all"
)

// rolloutExtension names a detached push, so that an operator can list, pause, resume and cancel it without staying connected.
//
// The push does the work, including the soak after each wave, and a rollout shows its progress. A rollout is paused when its push fails,
// and resuming it starts another push for the remaining nodes. It undoes no wave: each push rolls back the modules that fail in it.
func (s *service) rolloutExtension() extension.Extension {
	type mc = extension.MethodContext
	change := func(from []string, to string) func(context.Context, *mc, api.RolloutRef) (api.Rollout, error) {
		return func(ctx context.Context, c *mc, in api.RolloutRef) (api.Rollout, error) {
			return s.transitionRollout(ctx, c, in.ID, from, to)
		}
	}
	return extension.Extension{
		Name:       "rollout",
		Requires:   []string{"releases"},
		Migrations: store.EmbeddedIn(migrations, "migrations/rollout", "rollout"),
		API: func(*extension.Context) []extension.Method {
			return []extension.Method{
				extension.Handle(api.RolloutList, extension.Options{}, func(ctx context.Context, c *mc, _ api.None) (api.RolloutListOut, error) {
					rollouts, err := queryRollouts(ctx, c.Tx, `ORDER BY created DESC, id LIMIT 50`)
					return api.RolloutListOut{Rollouts: rollouts}, err
				}),
				extension.Handle(api.RolloutStart, extension.Options{
					Resources: extension.OnEach("node", func(in api.RolloutStartIn) []string { return slices.Sorted(maps.Keys(in.Plans)) }),
				}, s.startRollout),
				extension.Handle(api.RolloutResume, extension.Options{}, s.resumeRollout),
				extension.Handle(api.RolloutPause, extension.Options{}, change([]string{api.RolloutRunning}, api.RolloutPaused)),
				extension.Handle(api.RolloutCancel, extension.Options{}, change([]string{api.RolloutRunning, api.RolloutPaused}, api.RolloutCancelled)),
			}
		},
		Reconcilers: []extension.Reconciler{{
			Name: rolloutWork, ShardBy: extension.ShardNone, Run: s.continueRollouts,
			Periodic: []extension.Periodic{{Key: allRollouts, Every: 30 * time.Second}},
		}},
		CommandKinds: []command.Kind{command.Upgrade},
		Catalog:      extension.Catalog{Actions: []string{api.RolloutList.Action, api.RolloutStart.Action}},
		SelfCheck:    findPausedRollouts,
	}
}

func findPausedRollouts(ctx context.Context, c *extension.Context) (findings []api.Finding, _ error) {
	paused, err := queryRollouts(ctx, c.Store, `WHERE state = 'paused' ORDER BY created`)
	for _, r := range paused {
		findings = append(findings, api.Finding{
			Check: "rollout.paused", Event: "rollout.paused", Severity: extension.SeverityWarning,
			Message: "rollout " + r.ID + " is paused: " + r.Message, Fix: "mesh rollout resume " + r.ID,
		})
	}
	return findings, err
}

func publishRolloutEvent(ctx context.Context, c *extension.Context, tx pgx.Tx, id, event string, data map[string]string) error {
	return c.Events.Publish(ctx, tx, extension.Event{Type: event, Subject: extension.Resource{Type: "rollout", ID: id}, Data: data})
}

func (s *service) startRollout(ctx context.Context, c *extension.MethodContext, in api.RolloutStartIn) (api.Rollout, error) {
	if len(in.Plans) == 0 {
		return api.Rollout{}, &api.Error{Code: api.CodeInvalidInput, Message: "a rollout needs at least one node plan", Remedy: "mesh push --behind --wave 1 --detach"}
	}
	size, err := api.WaveSize(in.Wave, len(in.Plans))
	if err != nil {
		return api.Rollout{}, err
	}
	id, names := strings.ToLower(rand.Text()[:8]), slices.Sorted(maps.Keys(in.Plans))
	slices.SortStableFunc(names, func(a, b string) int { return min(slices.Index(in.First, b), 0) - min(slices.Index(in.First, a), 0) })
	// Start one rollout at a time, so that two concurrent requests cannot include the same node.
	if _, err := c.Tx.Exec(ctx, `SELECT pg_advisory_xact_lock(hashtext('mesh.rollouts'))`); err != nil {
		return api.Rollout{}, fmt.Errorf("acquire the lock for starting a rollout: %w", err)
	}
	busy, err := readRolloutsByNode(ctx, c.Tx)
	if err != nil {
		return api.Rollout{}, err
	}
	for _, node := range sortedKeys(in.Plans) {
		if other := busy[node]; other != "" {
			return api.Rollout{}, &api.Error{
				Code: api.CodeConflict, Message: "node " + node + " is in rollout " + other,
				Remedy: "mesh rollout cancel " + other + ", or wait for it",
			}
		}
	}
	_, err = c.Tx.Exec(ctx, `INSERT INTO mesh.rollouts (id, by, state, soak, retry, whole, no_backup) VALUES ($1, $2, $3, $4, $5, $6, $7)`,
		id, c.Caller.Name, api.RolloutRunning, time.Duration(in.Soak)*time.Second, in.Retry, in.Whole, in.NoBackup)
	if err != nil {
		return api.Rollout{}, fmt.Errorf("create rollout: %w", err)
	}
	_, err = c.Tx.Exec(ctx, `
INSERT INTO mesh.rollout_nodes (rollout, node, wave, hash, state)
SELECT $1, n.node, (n.place - 1) / $4 + 1, $3::jsonb->>n.node, $5 FROM unnest($2::text[]) WITH ORDINALITY AS n (node, place)`,
		id, names, in.Plans, size, api.RolloutWaiting)
	if err != nil {
		return api.Rollout{}, fmt.Errorf("add nodes to the new rollout: %w", err)
	}
	if err := publishRolloutEvent(ctx, c.Context, c.Tx, id, "rollout.started", map[string]string{"by": c.Caller.Name}); err != nil {
		return api.Rollout{}, err
	}
	if err := s.pushRemainingWaves(ctx, c.Tx, id); err != nil {
		return api.Rollout{}, err
	}
	return lockRollout(ctx, c.Tx, id)
}

func (s *service) resumeRollout(ctx context.Context, c *extension.MethodContext, in api.RolloutResumeIn) (api.Rollout, error) {
	_, err := c.Tx.Exec(ctx, `UPDATE mesh.rollouts SET retry = true, resumed_by = $2 WHERE id = $1`, in.ID, c.Caller.Name)
	if err != nil {
		return api.Rollout{}, fmt.Errorf("resume rollout %s: %w", in.ID, err)
	}
	for node, hash := range in.Plans {
		changed, err := c.Tx.Exec(ctx, `UPDATE mesh.rollout_nodes SET hash = $3 WHERE rollout = $1 AND node = $2 AND state <> 'applied'`, in.ID, node, hash)
		if err != nil {
			return api.Rollout{}, fmt.Errorf("resume rollout %s: %w", in.ID, err)
		}
		if changed.RowsAffected() == 0 {
			return api.Rollout{}, &api.Error{Code: api.CodeConflict, Message: "nothing is left to push to " + node + " in rollout " + in.ID, Remedy: "mesh rollout ls"}
		}
	}
	return s.transitionRollout(ctx, c, in.ID, []string{api.RolloutPaused}, api.RolloutRunning)
}

// transitionRollout handles an operator's request to change a rollout's state. It fails unless the current
// state is one of allowedStates.
func (s *service) transitionRollout(
	ctx context.Context, c *extension.MethodContext, id string, allowedStates []string, newState string,
) (api.Rollout, error) {
	current, err := lockRollout(ctx, c.Tx, id)
	if err != nil {
		return current, err
	}
	if !slices.Contains(allowedStates, current.State) {
		return current, &api.Error{Code: api.CodeConflict, Message: "rollout " + id + " is " + current.State, Remedy: "mesh rollout ls"}
	}
	message := ""
	if newState != api.RolloutRunning {
		message = "by " + c.Caller.Name
		if err := s.pausePush(ctx, c.Tx, id, newState == api.RolloutCancelled); err != nil {
			return current, err
		}
	}
	if err := setRolloutState(ctx, c.Context, c.Tx, id, newState, message); err != nil {
		return current, err
	}
	if err := wakeRollouts(ctx, c.Context, c.Tx); err != nil {
		return current, err
	}
	return lockRollout(ctx, c.Tx, id)
}

// setRolloutState stores a rollout's state and publishes the matching event.
func setRolloutState(ctx context.Context, c *extension.Context, tx pgx.Tx, id, state, message string) error {
	if _, err := tx.Exec(ctx, `UPDATE mesh.rollouts SET state = $2, message = $3 WHERE id = $1`, id, state, message); err != nil {
		return fmt.Errorf("set rollout %s to state %s: %w", id, state, err)
	}
	event := state
	if state == api.RolloutRunning {
		event = "resumed"
	}
	return publishRolloutEvent(ctx, c, tx, id, "rollout."+event, map[string]string{"message": message})
}

// lockRollout reads a rollout and locks it until the transaction ends.
func lockRollout(ctx context.Context, tx pgx.Tx, id string) (api.Rollout, error) {
	if _, err := tx.Exec(ctx, `SELECT FROM mesh.rollouts WHERE id = $1 FOR UPDATE`, id); err != nil {
		return api.Rollout{}, fmt.Errorf("lock rollout %s: %w", id, err)
	}
	found, err := queryRollouts(ctx, tx, `WHERE id = $1`, id)
	if err != nil {
		return api.Rollout{}, err
	}
	if len(found) == 0 {
		return api.Rollout{}, &api.Error{Code: api.CodeNotFound, Message: "there is no rollout " + id, Remedy: "mesh rollout ls"}
	}
	return found[0], nil
}
