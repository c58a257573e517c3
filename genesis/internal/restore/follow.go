package restore

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/genesis/internal/controlplane"
	"github.com/mesh-control/mesh/genesis/internal/retry"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

const (
	// deferredTimeout is how long the command waits while no step can proceed. A node reconnects within two minutes.
	deferredTimeout = 3 * time.Minute
	// settleTime allows the controller to act on a node's report. A step that is deferred for longer needs the operator.
	settleTime      = 20 * time.Second
	runPollInterval = 500 * time.Millisecond
)

// follower prints the progress of the controller's recovery, and opens the secrets that it waits for.
type follower struct {
	client api.Caller
	out    io.Writer
	key    backupfile.Key
	node   string    // the first
	began  time.Time // a node that has reported since then has reconnected
	// expected lists the nodes that will report without the operator's help, and have not yet.
	expected []string
	timeout  time.Duration // replaces deferredTimeout, if it is set
}

// follow returns the recovery once it has ended, or only waits for the operator.
func (f *follower) follow(ctx context.Context, run api.BackupRun) (_ api.BackupRun, err error) {
	if len(f.expected) > 0 {
		fmt.Fprintf(f.out, "      waiting for a report from %s\n", strings.Join(f.expected, ", "))
	}
	var printed []api.BackupStep
	lastWork := time.Now()
	for {
		reported, err := f.removeReportedNodes(ctx)
		if err != nil {
			return run, err
		}
		if reported || hasStep(run, api.StepRunning) || hasStep(run, api.StepPending) {
			lastWork = time.Now()
		}
		idle := time.Since(lastWork)
		settled := len(f.expected) == 0 && (idle > settleTime || !hasStep(run, api.StepDeferred))
		if idle > cmp.Or(f.timeout, deferredTimeout) || (settled && run.State != api.RunRunning) {
			return run, nil
		}
		for _, s := range run.Steps {
			isNews := s.State != api.StepPending && !slices.Contains(printed, s)
			if isNews && (settled || s.State != api.StepDeferred) {
				fmt.Fprintln(f.out, "      "+s.Description)
				printed = append(printed, s)
			}
		}
		if err := f.resealSecrets(ctx, run); err != nil {
			return run, err
		}
		if run, err = pollRun(ctx, f.client, run); err != nil {
			return run, err
		}
	}
}

// removeReportedNodes reports whether an expected node has reconnected since the last call.
func (f *follower) removeReportedNodes(ctx context.Context) (bool, error) {
	before := len(f.expected)
	if before == 0 {
		return false, nil
	}
	list, err := api.NodeList.Do(ctx, f.client, api.None{})
	if err != nil {
		return false, err
	}
	f.expected = slices.DeleteFunc(f.expected, func(name string) bool {
		return !slices.ContainsFunc(list.Nodes, func(n api.Node) bool { return n.Name == name && !n.LastReport.After(f.began) })
	})
	return len(f.expected) < before, nil
}

// resealSecrets gives the machine that replaces another lost node the secrets that belong to a module's data.
func (f *follower) resealSecrets(ctx context.Context, run api.BackupRun) error {
	if len(run.Secrets) == 0 {
		return nil
	}
	for _, secret := range run.Secrets {
		fmt.Fprintf(f.out, "      %s: secret %s goes to %s, whose key is %s\n", run.Module, secret.Name, secret.Node, pki.KeyFingerprint(secret.SealingKey))
	}
	resealed, err := apiclient.Reseal(f.key, run.Module, run.Secrets)
	if err != nil {
		return err
	}
	_, err = api.BackupRestore.Do(ctx, f.client, api.RestoreIn{Module: api.MeshBackups, From: f.node, Secrets: resealed})
	return err
}

func hasStep(run api.BackupRun, state string) bool {
	return slices.ContainsFunc(run.Steps, func(s api.BackupStep) bool { return s.State == state })
}

// pollRun returns a run's progress after a pause. It outlasts a restart of the controller.
func pollRun(ctx context.Context, client api.Caller, run api.BackupRun) (api.BackupRun, error) {
	if !backoff.Sleep(ctx, runPollInterval) {
		return run, ctx.Err()
	}
	ctx, cancel := context.WithTimeout(ctx, controlplane.Timeout)
	defer cancel()
	return retry.Do(ctx, func() (api.BackupRun, error) {
		return api.BackupRunShow.Do(ctx, client, api.BackupRunRef{Module: api.MeshBackups, ID: run.ID})
	})
}
