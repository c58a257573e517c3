package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/nodehealth"
	"github.com/mesh-control/mesh/reconcile/internal/release/removal"
)

const (
	deleteAttempts = 3 // that a host may fail
	deletePause    = 3 * time.Second
)

// deletion is the progress of deleting one piece of data.
type deletion struct {
	Command  string    `json:"command,omitempty"`
	Failures int       `json:"failures,omitempty"`
	RetryAt  time.Time `json:"retryAt,omitzero"`
}

// deleteData runs the plan's deletions one at a time.
func (t *removalTask) deleteData(ctx context.Context, r *runner) error {
	if err := t.updatePlan(ctx, r); err != nil {
		return err
	}
	if err := t.saveData(ctx, r); err != nil {
		return err
	}
	for _, d := range t.Plan.Deletions()[t.Deleted:] {
		step := t.awaitDeletion
		if t.Current.Command == "" {
			step = t.sendDeletion
		}
		if err := step(ctx, r, d); err != nil {
			return err
		}
		t.Deleted, t.Current = t.Deleted+1, deletion{}
		if err := r.commit(ctx, func(tx pgx.Tx) error { return d.Forget(ctx, tx) }); err != nil {
			return err
		}
	}
	return nil
}

// sendDeletion returns nil only if the data is out of Mesh's reach.
func (t *removalTask) sendDeletion(ctx context.Context, r *runner, d removal.Data) error {
	mesh, err := inventory.Mesh(ctx, r.Store)
	if err != nil {
		return err
	}
	if err := t.awaitNodes(ctx, r, mesh); err != nil {
		return err
	}
	order, err := d.DeleteCommand(ctx, r.Store, mesh)
	if err != nil {
		return err
	}
	t.Deleting = true
	if order == nil {
		r.note("skipped %s, whose node or provider has left the mesh", d)
		return nil
	}
	r.Message = "deleting " + d.String()
	if r.Clock.Now().Before(t.Current.RetryAt) {
		return errWaiting
	}
	order.By = r.By
	order.Key = fmt.Sprintf("%s:%d:%d.%d", workKind, r.ID, r.Created.UnixMicro(), r.Revision) // the result wakes the operation
	err = r.commit(ctx, func(tx pgx.Tx) (err error) {
		t.Current.Command, err = d.Send(ctx, r.Context, tx, *order)
		return err
	})
	return cmp.Or(err, errWaiting)
}

// awaitNodes waits until all the remaining data can be deleted, so that a node that is known to be lost leaves it whole.
func (t *removalTask) awaitNodes(ctx context.Context, r *runner, mesh compose.Mesh) error {
	unreachable, err := nodehealth.Unreachable(ctx, r.Store)
	if err != nil {
		return err
	}
	for _, d := range t.Plan.Deletions()[t.Deleted:] {
		order, err := d.DeleteCommand(ctx, r.Store, mesh)
		if err != nil {
			return err
		}
		if order != nil && slices.Contains(unreachable, order.Node) {
			return r.wait(describeUnreachable(order.Node))
		}
	}
	volumes, err := inventory.Volumes(ctx, r.Store, api.VolumeListIn{Module: r.Module})
	if err != nil {
		return err
	}
	for _, v := range volumes {
		if v.InUse {
			return r.wait(fmt.Sprintf("waiting for node %s to stop using its volume %s; mesh node show %[1]s", v.Node, v.Name))
		}
	}
	return nil
}

func describeUnreachable(node string) string {
	return fmt.Sprintf("%s is unreachable; if it is lost, run mesh node forget %[1]s", node)
}

// awaitDeletion returns nil once the data is gone.
func (t *removalTask) awaitDeletion(ctx context.Context, r *runner, d removal.Data) error {
	sent, err := readCommand(ctx, r.Store, t.Current.Command)
	if err != nil {
		return err
	}
	volumes, err := inventory.Volumes(ctx, r.Store, api.VolumeListIn{Module: r.Module, Node: d.Node})
	if err != nil {
		return err
	}
	reported := d.Kind == removal.Volume && slices.ContainsFunc(volumes, func(v api.Volume) bool { return v.Name == d.Name })
	wasMissing := d.Kind == removal.Volume && sent.Reason == command.NotRunning && !reported
	switch {
	case !sent.Ended:
		return r.wait(strings.TrimSuffix("deleting "+d.String()+": "+sent.Note, ": "))
	case sent.State == command.StateSucceeded && reported:
		return r.wait(fmt.Sprintf("waiting for node %s to report its volume %s as deleted", d.Node, d.Name))
	case sent.State == command.StateSucceeded, wasMissing:
		return nil
	case sent.State != command.StateFailed: // it has expired, and is sent again
		t.Current.Command = ""
	case t.Current.Failures+1 < deleteAttempts:
		t.Current = deletion{Failures: t.Current.Failures + 1, RetryAt: r.Clock.Now().Add(deletePause)}
	default:
		remedy := "mesh node show " + sent.Node
		if d.Provider != "" {
			remedy = fmt.Sprintf("if the provider does not run, run mesh assign %s --node %s and %s", d.Provider, sent.Node, hint.Apply(d.Provider))
		}
		return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("cannot delete %s: %s", d, sent.Message), Remedy: remedy}
	}
	return r.wait("deleting " + d.String())
}

// readCommand returns the state of a command. One that was deleted with its node counts as cancelled.
func readCommand(ctx context.Context, q extension.Queryer, id string) (api.Command, error) {
	c := api.Command{ID: id}
	err := q.QueryRow(ctx, `SELECT node, kind, state, ended_at IS NOT NULL, note, reason, message, result FROM mesh.commands WHERE id = $1`, id).
		Scan(&c.Node, &c.Kind, &c.State, &c.Ended, &c.Note, &c.Reason, &c.Message, (*[]byte)(&c.Result))
	if errors.Is(err, pgx.ErrNoRows) {
		return api.Command{ID: id, State: command.StateCancelled, Ended: true}, nil
	}
	if err != nil {
		return c, fmt.Errorf("read command %s: %w", id, err)
	}
	return c, nil
}
