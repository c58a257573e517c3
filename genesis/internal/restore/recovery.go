package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/genesis/internal/controlplane"
	"github.com/mesh-control/mesh/genesis/internal/journal"
	"github.com/mesh-control/mesh/genesis/internal/retry"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/backup/archive"
)

// ErrModulesNotRecovered ends a restore from a target that has restored only the mesh itself.
var ErrModulesNotRecovered = errors.New("the mesh is restored, but its modules are not: an earlier release wrote the backup, " +
	"or the restore began with --file; continue as in docs/operations/backup.md#restore-the-mesh")

const (
	// deferredTimeout is how long the command waits while no step can proceed. A node reconnects within two minutes.
	deferredTimeout = 3 * time.Minute
	invitationLife  = 4 * time.Hour
	runPollInterval = 500 * time.Millisecond
)

// restoreFromTarget restores the mesh unless an earlier run has, and then has its controller recover the modules.
func (r *restorer) restoreFromTarget(ctx context.Context) error {
	if err := r.openTarget(); err != nil {
		return err
	}
	if err := files.ReadJSON(r.Layout().RestoreStateFile(), &r.state); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	restored := r.state.Recovers && cmp.Or(r.options.BackupID, r.state.AtTarget) == r.state.AtTarget
	if restored {
		var err error
		if restored, err = journal.Succeeded(r.Layout(), "proof"); err != nil {
			return err
		}
	}
	if restored {
		address := r.Address
		if err := r.Load(); err != nil {
			return err
		}
		if address != "" && address != r.Address {
			return fmt.Errorf("the mesh in %s is already restored at %s: omit --address, or first run mesh-genesis uninstall", r.Dir, r.Address)
		}
		r.Authenticate(ctx)
		_, _ = r.listBackups(ctx) // finds the location for the key; useTarget reports a failure
		return r.recoverModules(ctx)
	}
	err := r.downloadState(ctx)
	defer r.target.state.Close()
	if err != nil {
		return fmt.Errorf("%s: %w; nothing was changed", r.options.From, err)
	}
	if err := r.restoreMesh(ctx); err != nil {
		return err
	}
	if !r.state.Recovers {
		r.printRemainingSteps(ctx)
		return ErrModulesNotRecovered
	}
	return r.recoverModules(ctx)
}

// recoverModules starts the controller's recovery, and prints its progress.
func (r *restorer) recoverModules(ctx context.Context) error {
	client := r.APIClient()
	defer client.Close()
	fmt.Fprintf(r.Out, "\nmesh %s is running at %s; recovering its modules\n", r.Mesh, r.ControllerURL())
	if err := r.useTarget(ctx, client); err != nil {
		return fmt.Errorf("make %s the backup target: %w", r.options.From, err)
	}
	run, err := api.BackupRestore.Do(ctx, client, api.RestoreIn{Module: api.MeshBackups, From: strings.Join(append([]string{r.Node}, r.options.Lost...), ",")})
	if err != nil {
		return fmt.Errorf("start the recovery: %w", err)
	}
	if err := r.inviteSilentNodes(ctx, client); err != nil {
		return err
	}
	if run, err = r.followRecovery(ctx, client, run); err != nil {
		return fmt.Errorf("%w; the controller continues, and the same command shows its progress", err)
	}
	fmt.Fprintln(r.Out)
	for _, s := range run.Steps {
		fmt.Fprintf(r.Out, "%-9s %s\n", s.State, s.Description)
	}
	fmt.Fprintf(r.Out, "\nthe mesh is as of %s; for a module that was launched later, run mesh backup restore MODULE\n", r.state.BackupTime.UTC().Format(time.RFC3339))
	r.printOperators(ctx)
	if run.State != api.RunSucceeded {
		return fmt.Errorf("%s; deferred steps continue by themselves, and the same command repeats the failed ones", run.Message)
	}
	if slices.ContainsFunc(run.Steps, func(s api.BackupStep) bool { return s.State == api.StepDeferred }) {
		fmt.Fprintln(r.Out, "the deferred nodes still need the commands above")
	}
	fmt.Fprintf(r.Out, "the lost modules are recovered, and backups go to %s again\nexport MESH_CONTEXT=%s\n", r.options.From, r.Layout().OperatorFile())
	return nil
}

// useTarget gives the mesh the target's present location and credentials. A recovery that is in progress already has them.
func (r *restorer) useTarget(ctx context.Context, client *apiclient.Client) error {
	backups, keyErr := api.BackupShow.Do(ctx, client, api.None{})
	status, err := api.BackupStatusShow.Do(ctx, client, api.None{})
	if err := errors.Join(keyErr, err); err != nil {
		return err
	}
	given := r.recoveryKeys()
	i := slices.IndexFunc(given, func(key archive.Key) bool { return backups.Key != nil && backups.Key.Recipient == key.Recipient() })
	if i < 0 {
		return errors.New("--key-file is not this mesh's recovery key")
	}
	r.target.key = given[i] // a repeated command has not opened the target
	run, err := api.BackupTargetSet.Do(ctx, client, api.BackupTargetIn{
		Target: api.BackupTarget(r.target.Target), Secret: r.target.key.TargetSecret(), Recipient: r.target.key.Recipient(), Node: r.Node,
	})
	if refusal, refused := errors.AsType[*api.Error](err); refused && refusal.Code == api.CodeConflict && status.Location == r.target.Location {
		fmt.Fprintln(r.Out, "      the target keeps its earlier credentials, because "+refusal.Message)
		return nil
	}
	if err != nil {
		return err
	}
	for run.State == api.RunRunning {
		if run, err = pollRun(ctx, client, run); err != nil {
			return err
		}
	}
	if run.State != api.RunSucceeded {
		return errors.New(run.Message)
	}
	return nil
}

// pollRun returns a run's progress after a pause. It outlasts a restart of the controller.
func pollRun(ctx context.Context, client *apiclient.Client, run api.BackupRun) (api.BackupRun, error) {
	if !backoff.Sleep(ctx, runPollInterval) {
		return run, ctx.Err()
	}
	ctx, cancel := context.WithTimeout(ctx, controlplane.Timeout)
	defer cancel()
	return retry.Do(ctx, func() (api.BackupRun, error) {
		return api.BackupRunShow.Do(ctx, client, api.BackupRunRef{Module: api.MeshBackups, ID: run.ID})
	})
}

// inviteSilentNodes prints a join command for each node that cannot reconnect by itself.
func (r *restorer) inviteSilentNodes(ctx context.Context, client *apiclient.Client) error {
	list, err := api.NodeList.Do(ctx, client, api.None{})
	if err != nil {
		return err
	}
	for _, node := range list.Nodes {
		lost := slices.Contains(r.options.Lost, node.Name)
		if node.Name == r.Node || node.LastReport.After(r.state.Began) || (!lost && r.Address == r.state.OldAddress) {
			continue
		}
		invited, err := api.NodeInvite.Do(ctx, client, api.NodeInviteIn{Node: node.Name, Rejoin: true, ValidSeconds: int(invitationLife.Seconds())})
		if err != nil {
			return fmt.Errorf("invite node %s: %w", node.Name, err)
		}
		machine := node.Name
		if lost {
			machine = "the machine that replaces " + node.Name
		}
		fmt.Fprintf(r.Out, "run on %s:\n  %s\n", machine, invited.Command)
	}
	return nil
}

// followRecovery prints each change of a step, until the recovery has ended or only waits.
func (r *restorer) followRecovery(ctx context.Context, client *apiclient.Client, run api.BackupRun) (_ api.BackupRun, err error) {
	for lastWork := time.Now(); run.State == api.RunRunning && time.Since(lastWork) < deferredTimeout; {
		before := run.Steps
		if run, err = pollRun(ctx, client, run); err != nil {
			return run, err
		}
		if err := r.resealSecrets(ctx, client, run); err != nil {
			return run, err
		}
		for _, s := range run.Steps {
			if !slices.Contains(before, s) && s.State != api.StepPending {
				fmt.Fprintln(r.Out, "      "+s.Description)
			}
			if s.State == api.StepRunning || s.State == api.StepPending {
				lastWork = time.Now()
			}
		}
	}
	return run, nil
}

// resealSecrets gives the machine that replaces another lost node the secrets that belong to a module's data.
func (r *restorer) resealSecrets(ctx context.Context, client *apiclient.Client, run api.BackupRun) error {
	if len(run.Secrets) == 0 {
		return nil
	}
	for _, secret := range run.Secrets {
		fmt.Fprintf(r.Out, "      %s: secret %s goes to %s, whose key is %s\n", run.Module, secret.Name, secret.Node, pki.KeyFingerprint(secret.SealingKey))
	}
	resealed, err := r.target.key.Reseal(run.Module, run.Secrets)
	if err != nil {
		return err
	}
	_, err = api.BackupRestore.Do(ctx, client, api.RestoreIn{Module: api.MeshBackups, From: r.Node, Secrets: resealed})
	return err
}

// withoutGitHost lets a phase of a recovery fail if it needs an external git host, which may have been lost too.
func (r *restorer) withoutGitHost(run func(context.Context) (string, error)) func(context.Context) (string, error) {
	return func(ctx context.Context) (string, error) {
		note, err := run(ctx)
		if err == nil {
			return note, nil
		}
		if !r.state.Recovers || !r.Services.HasSource() || ctx.Err() != nil {
			return "", err
		}
		return fmt.Sprintf("skipped: %v; if the git host is down, run mesh-genesis install when it is back", err), nil
	}
}

// newRestoreState returns the state of a restore that begins now.
func (r *restorer) newRestoreState() restoreState {
	state := restoreState{
		Backup: r.backup.ID, Epoch: reconcile.NextEpoch(r.backup, time.Now()), BackupTime: r.backup.Made, Began: time.Now(), OldAddress: r.backup.Address,
	}
	if r.target != nil {
		withImages, _ := r.target.find(recovery.PartImages)
		state.AtTarget, state.Recovers = r.target.backups[0].ID, withImages != nil
	}
	return state
}
