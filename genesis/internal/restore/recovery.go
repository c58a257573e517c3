package restore

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/genesis/internal/controlplane"
	"github.com/mesh-control/mesh/genesis/internal/journal"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// ErrModulesNotRecovered ends a recovery from a target that has brought back only the mesh itself.
var ErrModulesNotRecovered = errors.New("the mesh is recovered, but its modules are not: an earlier release wrote the backup, " +
	"or the recovery began with --file; continue as in docs/operations/backup.md#recover-the-mesh-from-a-file")

// recoverFromTarget starts the control plane unless an earlier run has, and then has it recover the modules. For mesh setup, it
// runs only the requested stage.
func (r *restorer) recoverFromTarget(ctx context.Context) error {
	if err := r.openTarget(); err != nil {
		return err
	}
	running, err := r.loadRunningMesh(ctx)
	if err != nil {
		return err
	}
	if err := r.isolation().Enforce(); err != nil { // of an earlier run; it also lets this process reach the target
		return err
	}
	stage := r.options.Workstation.Stage
	switch {
	case stage == recovery.StagePlan:
		return r.respondWithPlan(ctx, running)
	case stage == recovery.StageFinish && !running:
		return fmt.Errorf("no recovery has been started in %s", r.Dir)
	case !running:
		if err := r.startControlPlane(ctx); err != nil {
			return err
		}
	case stage != recovery.StageFinish:
		_, _ = r.listBackups(ctx) // finds the location for the key; useTarget reports a failure
	}
	client, err := r.connect(ctx)
	if err != nil {
		return err
	}
	defer client.Close()
	if stage != recovery.StageFinish {
		if err := r.startModuleRecovery(ctx, client); err != nil {
			return err
		}
	}
	if stage == recovery.StageStart {
		return nil
	}
	return r.finishModuleRecovery(ctx, client)
}

// loadRunningMesh reports whether an earlier run has started the control plane from this backup, and then loads its installation.
func (r *restorer) loadRunningMesh(ctx context.Context) (bool, error) {
	if err := files.ReadJSON(r.Layout().RestoreStateFile(), &r.state); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	if err := r.state.checkSameMode(r.Dir, r.options.Rehearse); err != nil {
		return false, err
	}
	if !r.state.Recovers || cmp.Or(r.options.BackupID, r.state.AtTarget) != r.state.AtTarget {
		return false, nil
	}
	if running, err := journal.Succeeded(r.Layout(), "proof"); err != nil || !running {
		return false, err
	}
	address := r.Address
	if err := r.Load(); err != nil {
		return false, err
	}
	if address != "" && address != r.Address {
		return false, fmt.Errorf("the mesh in %s is already recovered at %s: omit --address, or first run mesh-genesis uninstall", r.Dir, r.Address)
	}
	r.Authenticate(ctx)
	return true, nil
}

func (r *restorer) startControlPlane(ctx context.Context) error {
	plan, err := r.planRecovery(ctx)
	defer r.target.state.Close()
	if err != nil {
		return err
	}
	if len(plan.Modules) > 0 {
		plan.Print(r.Out)
	}
	if err := r.restoreMesh(ctx); err != nil {
		return err
	}
	if !r.state.Recovers {
		r.printRemainingSteps(ctx)
		return ErrModulesNotRecovered
	}
	return nil
}

// planRecovery runs every check, and changes nothing. The caller must close r.target.state.
func (r *restorer) planRecovery(ctx context.Context) (plan recovery.Plan, err error) {
	refuse := func(err error) error { return fmt.Errorf("%s: %w; nothing was changed", r.options.From, err) }
	if err := r.downloadState(ctx); err != nil {
		return plan, refuse(err)
	}
	if err := r.checkBackupAndMachine(ctx); err != nil {
		return plan, err
	}
	chosen := r.target.backups[0]
	plan = recovery.Plan{Mesh: r.Mesh, Backup: chosen.ID, Time: chosen.Time, MeshOnly: !r.target.hasImages(), Begun: r.state.Backup != ""}
	if plan.Fingerprint, err = readFingerprint(r.oldInstallation); err != nil {
		return plan, err
	}
	confirmed := r.options.Workstation.Stage == recovery.StageStart // its plan has passed the remaining checks
	if plan.Begun || plan.MeshOnly || confirmed {
		return plan, nil
	}
	survey, err := surveyModules(ctx, r.target, r.backup, r.options.Lost, r.Out)
	if err != nil {
		return plan, refuse(err)
	}
	if err := checkSpace(r.Dir, findVolumesDirectory(ctx, r.Engine), survey.firstNodeParts()); err != nil {
		return plan, fmt.Errorf("%w. Nothing was changed", err)
	}
	plan.Modules = survey.plannedModules()
	return plan, nil
}

func (r *restorer) respondWithPlan(ctx context.Context, running bool) error {
	describe := r.planRecovery
	if running {
		describe = r.describeRunningRecovery
	}
	plan, err := describe(ctx)
	defer r.target.state.Close()
	if err != nil {
		return err
	}
	return json.NewEncoder(r.options.Response).Encode(plan)
}

func (r *restorer) describeRunningRecovery(ctx context.Context) (none recovery.Plan, _ error) {
	client, err := r.connect(ctx)
	if err != nil {
		return none, err
	}
	defer client.Close()
	list, err := api.NodeList.Do(ctx, client, api.None{})
	if err != nil {
		return none, err
	}
	return recovery.Plan{
		Mesh: r.Mesh, Fingerprint: r.OperatorContext().Fingerprint, Backup: r.state.AtTarget, Time: r.state.BackupTime,
		Begun: true, Rejoin: r.classifySilentNodes(list.Nodes).stranded,
	}, nil
}

// connect returns a client that the caller must close. It selects the mesh's recovery key, because a repeated command has not
// opened the target.
func (r *restorer) connect(ctx context.Context) (*apiclient.Client, error) {
	client := r.APIClient()
	client.Patience = controlplane.Timeout // the machine may have just booted
	backups, err := api.BackupShow.Do(ctx, client, api.None{})
	if err != nil {
		client.Close()
		return nil, err
	}
	given := r.recoveryKeys()
	i := slices.IndexFunc(given, func(key backupfile.Key) bool { return backups.Key != nil && backups.Key.Recipient == key.Recipient() })
	if i < 0 {
		client.Close()
		return nil, fmt.Errorf("--key-file is not the recovery key of the mesh in %s", r.Dir)
	}
	r.target.key = given[i]
	return client, nil
}

// startModuleRecovery starts the controller's recovery, or repeats its failed steps.
func (r *restorer) startModuleRecovery(ctx context.Context, client *apiclient.Client) error {
	fmt.Fprintf(r.Out, "\nmesh %s is running at %s; recovering its modules\n", r.Mesh, r.ControllerURL())
	if r.state.Rehearsal {
		if err := confirmRehearsal(ctx, client); err != nil {
			return err
		}
	}
	if err := r.useTarget(ctx, client); err != nil {
		return fmt.Errorf("make %s the backup target: %w", r.options.From, err)
	}
	lost := append([]string{r.Node}, r.options.Lost...)
	if _, err := api.BackupRestore.Do(ctx, client, api.RestoreIn{Module: api.MeshBackups, From: strings.Join(lost, ",")}); err != nil {
		return fmt.Errorf("start the recovery: %w", err)
	}
	return nil
}

// finishModuleRecovery prints the progress of the controller's recovery, and its outcome.
func (r *restorer) finishModuleRecovery(ctx context.Context, client *apiclient.Client) error {
	list, err := api.NodeList.Do(ctx, client, api.None{})
	if err != nil {
		return err
	}
	silent := r.classifySilentNodes(list.Nodes)
	if err := silent.invite(ctx, client, r.Out); err != nil {
		return err
	}
	run, err := api.BackupRunShow.Do(ctx, client, api.BackupRunRef{Module: api.MeshBackups, ID: recovery.Run})
	if err != nil {
		return err
	}
	progress := follower{client: client, out: r.Out, key: r.target.key, node: r.Node, began: r.state.Began, expected: silent.expected}
	if r.state.Rehearsal { // no node can reconnect
		progress.timeout = settleTime
	}
	if run, err = progress.follow(ctx, run); err != nil {
		return fmt.Errorf("%w; the controller continues, and the same command shows its progress", err)
	}
	if err := os.RemoveAll(r.Layout().RecoveringFile()); err != nil { // the steps that remain need the operator's commands
		return err
	}
	return r.printOutcome(ctx, run)
}

// useTarget gives the mesh the target's present location and credentials. A recovery that is in progress already has them.
func (r *restorer) useTarget(ctx context.Context, client *apiclient.Client) error {
	status, err := api.BackupStatusShow.Do(ctx, client, api.None{})
	if err != nil {
		return err
	}
	run, err := api.BackupTargetSet.Do(ctx, client, api.BackupTargetIn{
		Target: api.BackupTarget(r.target.Target), Secret: r.target.key.TargetSecret(), Recipient: r.target.key.Recipient(), Node: r.Node,
	})
	if refusal, refused := errors.AsType[*api.Error](err); refused && refusal.Code == api.CodeConflict && status.Location == r.target.Location {
		if r.target.AccessKey != "" {
			fmt.Fprintln(r.Out, "      the target keeps its earlier credentials, because "+refusal.Message)
		}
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
		Backup: r.backup.ID, Epoch: reconcile.NextEpoch(r.backup, time.Now()), BackupTime: r.backupTime(), Began: time.Now(), OldAddress: r.backup.Address,
		Rehearsal: r.options.Rehearse,
	}
	if r.target != nil {
		state.AtTarget = r.target.backups[0].ID
		state.Recovers = r.target.hasImages()
	}
	return state
}
