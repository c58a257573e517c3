package sandboxes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
)

const (
	// maxWarmAge limits how stale the result of a warm sandbox's cloud-init can be.
	maxWarmAge = time.Hour
	// startTimeout covers the pull of the image and the boot.
	startTimeout = command.JobStartTimeout + vm.BootTimeout
	// failureDelay is the pause before a warm sandbox that did not boot is replaced.
	failureDelay = 5 * time.Minute
)

// reconcile advances every sandbox by one step, and then fills the warm pools. It polls every second while a sandbox starts.
func reconcile(ctx context.Context, run *extension.Run, _ string) (string, error) {
	// Read the sandboxes first, so that none is from a later push than the templates.
	all, err := read(ctx, run.Store, `NOT s.cleaned`)
	if err != nil {
		return "", err
	}
	deployed, err := readTemplates(ctx, run.Store, "")
	if err != nil {
		return "", err
	}
	outcome, problems := extension.Done, []error{}
	for i := range all {
		s := &all[i]
		if s.State == api.SandboxStarting || (s.State != api.SandboxDeleted && s.whyEnded(deployed) != "") {
			problems = append(problems, run.Tx(ctx, func(tx pgx.Tx) (err error) {
				if *s, err = lock(ctx, tx, s.ID); err != nil {
					return err
				}
				return s.advance(ctx, run.Context, tx, deployed)
			}))
		}
		switch s.State {
		case api.SandboxDeleted:
			problems = append(problems, cleanUp(ctx, run, s.ID))
		case api.SandboxStarting:
			outcome = extension.SyncAgain
		}
	}
	for id := range deployed {
		added, err := fillWarmPool(ctx, run, deployed.usable(id))
		if problems = append(problems, err); added {
			outcome = extension.SyncAgain
		}
	}
	if err := errors.Join(problems...); err != nil { // a retry with backoff would delay all the other sandboxes
		run.Log.Error("failed to reconcile sandboxes", "error", err)
	}
	return outcome, nil
}

// whyEnded returns the reason to delete a sandbox, or "".
func (s sandbox) whyEnded(deployed templates) string {
	node := cmp.Or(s.Node, s.reservedNode)
	replica, isDeployed := deployed.on(s.templateID(), node)
	switch {
	case !s.Expires.IsZero() && !s.now.Before(s.Expires):
		return "expired"
	case s.status != nil && s.status.Ended:
		return cmp.Or(s.status.Message, "it ended on "+node)
	case s.reservationState == api.ReservationEnded, s.reservationState == api.ReservationPending:
		return "its reservation is " + s.reservationState + ": " + s.reservationReason
	case s.reservedNode != node, s.booted && s.status == nil:
		return "node " + node + " has lost it"
	case s.startRefusal != "" && !s.booted:
		return "not started: " + s.startRefusal
	case node != "" && !isDeployed:
		return s.templateID() + " is no longer deployed on " + node
	case !s.booted && s.status == nil && s.now.Sub(s.Created) > startTimeout:
		return fmt.Sprintf("not started within %s", startTimeout)
	case s.By != "" || s.Node == "":
		return ""
	case replica.Definition != s.definition:
		return "the template has changed"
	case !replica.Usable:
		return "node " + node + " is unreachable, cordoned or no longer assigned"
	case s.now.Sub(s.Created) > maxWarmAge:
		return fmt.Sprintf("not claimed within %s", maxWarmAge)
	}
	return ""
}

// advance deletes a locked sandbox, sends it to its node, or records that it has booted.
func (s *sandbox) advance(ctx context.Context, c *extension.Context, tx pgx.Tx, deployed templates) error {
	switch why := s.whyEnded(deployed); {
	case s.State == api.SandboxDeleted:
	case why != "":
		s.State = api.SandboxDeleted
		failed := !s.booted && (s.status != nil || s.startRefusal != "" || s.now.Sub(s.Created) > startTimeout)
		return markDeleted(ctx, tx, why, failed, `id = $3`, s.ID)
	case s.Node == "" && s.reservedNode != "":
		replica, _ := deployed.on(s.templateID(), s.reservedNode)
		return s.sendStart(ctx, c, tx, replica)
	case !s.booted && s.status != nil:
		if _, err := tx.Exec(ctx, `UPDATE mesh.sandboxes SET booted_at = mesh.mesh_now() WHERE id = $1`, s.ID); err != nil {
			return fmt.Errorf("record the boot of sandbox %s: %w", s.ID, err)
		}
		if s.State = api.SandboxWarm; s.By != "" {
			return s.handOver(ctx, c, tx)
		}
	}
	return nil
}

func (s *sandbox) sendStart(ctx context.Context, c *extension.Context, tx pgx.Tx, r replica) error {
	in := command.StartJobIn{Run: s.ID, Job: r.Job, StartBy: s.now.Add(command.JobStartTimeout).UTC()}
	in.Job.Timeout = int((vm.BootTimeout + cmp.Or(s.ttl, maxWarmAge)).Seconds())
	id, err := c.Commands.Enqueue(ctx, tx, extension.Command{
		Node: r.Node, Kind: command.StartJob.Name, Payload: in, By: cmp.Or(s.By, "the controller"), NotAfter: in.StartBy,
	})
	if err == nil {
		_, err = tx.Exec(ctx, `UPDATE mesh.sandboxes SET node = $2, definition = $3, start_command = $4 WHERE id = $1`, s.ID, r.Node, r.Definition, id)
	}
	if err != nil {
		return fmt.Errorf("start sandbox %s: %w", s.ID, err)
	}
	return nil
}

// cleanUp releases a deleted sandbox's reservation and stops its run.
func cleanUp(ctx context.Context, run *extension.Run, id string) error {
	s, err := get(ctx, run.Store, id)
	if err != nil || s.State != api.SandboxDeleted { // the transaction that deleted it may have failed
		return err
	}
	if s.reservationState != api.ReservationEnded { // Capacity.Release cannot end a reservation that has no node
		if _, err := api.ReservationRelease.Do(ctx, run.API, api.ReservationRef{ID: s.reservation}); err != nil {
			return fmt.Errorf("release the reservation of sandbox %s: %w", id, err)
		}
	}
	return run.Tx(ctx, func(tx pgx.Tx) error {
		var nodeExists bool
		err := tx.QueryRow(ctx, `UPDATE mesh.sandboxes s SET cleaned = true WHERE id = $1 RETURNING EXISTS (SELECT FROM mesh.nodes WHERE name = s.node)`,
			id).Scan(&nodeExists)
		if hasEnded := s.status != nil && s.status.Ended; err == nil && nodeExists && !hasEnded {
			_, err = run.Commands.Enqueue(ctx, tx, extension.Command{
				Node: s.Node, Kind: command.StopJob.Name, Payload: command.StopJobIn{Run: id}, By: "the controller", NotAfter: s.now.Add(maxTTL + startTimeout),
			})
		}
		if err != nil {
			return fmt.Errorf("stop sandbox %s: %w", id, err)
		}
		return run.Events.Publish(ctx, tx, s.event("sandbox.deleted"))
	})
}

// fillWarmPool adds the missing warm sandboxes of one template, as far as there is room.
func fillWarmPool(ctx context.Context, run *extension.Run, replicas []replica) (added bool, _ error) {
	if len(replicas) == 0 {
		return false, nil
	}
	unclaimed, err := read(ctx, run.Store, `s.module || '/' || s.template = $1 AND s.requested_by = ''
  AND (s.deleted_at IS NULL OR (s.failed AND s.deleted_at > mesh.mesh_now() - $2::interval))`, replicas[0].Job.ID, failureDelay)
	if err != nil {
		return false, err
	}
	unclaimed = slices.DeleteFunc(unclaimed, func(s sandbox) bool { // a new release need not wait for the failure of an earlier one
		return s.State == api.SandboxDeleted && !slices.ContainsFunc(replicas, func(r replica) bool { return r.Definition == s.definition })
	})
	config, _ := vm.ConfigOf(replicas[0].Job)
	for range config.Warm - len(unclaimed) {
		err := run.Tx(ctx, func(tx pgx.Tx) error {
			_, err := reserve(ctx, run.Context, tx, replicas, "", 0)
			return err
		})
		if refusal, refused := errors.AsType[*api.Error](err); refused {
			run.Log.Debug("cannot add a warm sandbox", "template", replicas[0].Job.ID, "error", refusal)
			break
		}
		if err != nil {
			return added, err
		}
		added = true
	}
	return added, nil
}
