package serverupgrade

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/mesh-control/mesh/genesis/internal/convert"
	"github.com/mesh-control/mesh/internal/backoff"
)

const (
	pollInterval     = 2 * time.Second
	progressInterval = 30 * time.Second
	statusTimeout    = 20 * time.Second
	// silenceTimeout is how long a container may fail to respond although the controller works.
	silenceTimeout = 3 * time.Minute
)

// errNeedsConsent does not depend on whether there were writes, because one may arrive until the server stops.
var errNeedsConsent = errors.New("going back discards everything that applications have written to this server since the upgrade, " +
	"and the old version may be unable to restore the backups since then; to accept that, add --discard-writes")

// checkNodes finds the obstacles that can be seen without restarting a server.
func (o operation) checkNodes(ctx context.Context, target string, discardWrites bool) error {
	for _, node := range o.nodes {
		if _, err := o.Mesh.Exec(ctx, o.module, node, []string{"true"}); err != nil {
			return fmt.Errorf("the server on %s must be running, and accept mesh exec: %w", node, err)
		}
		if target == o.Change.To {
			continue
		}
		if _, err := o.Mesh.Exec(ctx, o.module, node, o.plan().CheckOldDataCommand()); err != nil {
			return fmt.Errorf("%s has no data of version %s to return to: %w", node, series(target), err)
		}
	}
	return o.checkConsent(target, discardWrites)
}

func (o operation) checkConsent(target string, discardWrites bool) error {
	if target == o.Change.From && !discardWrites {
		return errNeedsConsent
	}
	return nil
}

// convertNodes changes the data on one node at a time. unchanged reports a failure after which no node has the target's version.
func (o operation) convertNodes(ctx context.Context, target string, discardWrites bool) (unchanged bool, _ error) {
	var remaining []string
	for _, node := range o.nodes {
		status, err := o.awaitIdle(ctx, node)
		if err != nil {
			return false, err
		}
		if status.Version != series(target) {
			remaining = append(remaining, node)
		}
	}
	for i, node := range remaining {
		if err := o.checkConsent(target, discardWrites); err != nil {
			return false, err
		}
		if err := o.awaitQuiet(ctx); err != nil {
			return false, err
		}
		o.printf("stopping the server on %s to change its data to version %s", node, series(target))
		id := time.Now().UTC().Format("20060102T150405.000")
		_, cause := o.Mesh.Exec(ctx, o.module, node, convert.RequestCommand(id, series(target))) // success may break the stream too
		status, err := o.awaitIdle(ctx, node)
		if err != nil {
			return false, err
		}
		if status.Version == series(target) {
			continue
		}
		if status.Request == id {
			cause = errors.New(status.Error)
		}
		cause = cmp.Or(cause, errors.New("it has lost the request; its disk may be full"))
		return i == 0 && len(remaining) == len(o.nodes), fmt.Errorf("the server on %s stays at version %s: %w", node, status.Version, cause)
	}
	return false, nil
}

func (o operation) status(ctx context.Context, node string) (status convert.Status, _ error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	out, err := o.Mesh.Exec(ctx, o.module, node, convert.StatusCommand())
	if err != nil {
		return status, err
	}
	err = json.Unmarshal(out, &status)
	return status, err
}

// awaitIdle has no deadline, because a conversion takes as long as its data needs, and the controller may be down until it ends.
func (o operation) awaitIdle(ctx context.Context, node string) (convert.Status, error) {
	for start, reported, silentSince := time.Now(), time.Now(), time.Now(); ; {
		status, err := o.status(ctx, node)
		state := string(status.Step)
		switch {
		case err == nil && status.Step == convert.Idle:
			return status, nil
		case err == nil:
			silentSince = time.Now()
		case o.module == "postgres" && !o.controllerResponds(ctx):
			state, silentSince = "the controller does not respond, which is normal while its database is converted", time.Now()
		case time.Since(silentSince) > silenceTimeout:
			return status, fmt.Errorf("the server on %s does not respond: %w; see mesh why %s %[1]s", node, err, o.module)
		default:
			state = err.Error()
		}
		if time.Since(reported) >= progressInterval {
			reported = time.Now()
			o.printf("%s: %s; the log of the container on %s has details", time.Since(start).Round(time.Second), state, node)
		}
		if !backoff.Sleep(ctx, pollInterval) {
			return status, fmt.Errorf("stopped waiting for %s, which continues by itself: %w", node, ctx.Err())
		}
	}
}

func (o operation) controllerResponds(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	_, err := o.Mesh.Activity(ctx)
	return err == nil
}

// awaitQuiet waits for the restores, backups and releases that a server's restart could interrupt.
func (o operation) awaitQuiet(ctx context.Context) error {
	for reported := ""; ; {
		activity, err := o.Mesh.Activity(ctx)
		if err != nil {
			return err
		}
		if activity == "" {
			return nil
		}
		if activity != reported {
			o.printf("waiting for %s", activity)
		}
		if reported = activity; !backoff.Sleep(ctx, pollInterval) {
			return ctx.Err()
		}
	}
}
