package recovery

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/schema"
)

// advanceModule takes a module through the scan of its backups, their restore, and its start. It decides from the state of the
// data, so it also continues after an operator has restored or adopted that.
func (r recoverer) advanceModule(ctx context.Context, tx pgx.Tx, module string, m *recoveredModule) error {
	if m.Locked = nil; m.Run != "" {
		return r.followRun(ctx, tx, m)
	}
	if m.Release != "" && m.State != api.StepFailed {
		return r.followRelease(ctx, tx, m)
	}
	lacksData := len(r.data.Incomplete[module]) > 0
	if len(r.data.Assigned[module]) == 0 || len(r.listBuilds(module)) == 0 {
		if m.set(api.StepDone, "has no replica"); lacksData {
			m.Message += ", so its lost data is not restored; mesh backup restore " + module + " --to NODE does that, with --provider for a database"
		}
		return nil
	}
	if m.State == api.StepFailed && lacksData {
		return nil
	}
	obstacle, err := r.moduleObstacle(ctx, tx, module, lacksData || m.Start)
	if err != nil {
		return err
	}
	switch {
	case obstacle.State != "" && m.Release != "":
		return nil
	case obstacle.State != "":
		m.await(obstacle, r.c.Clock.Now())
		return nil
	case !lacksData:
		return r.startModule(ctx, tx, module, m)
	case m.Scanned:
		return r.restoreModule(ctx, tx, module, m)
	}
	scan, err := r.Backups.StartScan(ctx, r.methodContext(tx), module)
	if err != nil {
		return err
	}
	m.Run = scan.ID
	m.set(api.StepRunning, "list the backups")
	return nil
}

// await shows an obstacle. One that outlasts [stallTimeout] is deferred, so that it keeps neither the installer nor the backups waiting.
func (m *recoveredModule) await(obstacle step, now time.Time) {
	if m.step = obstacle; m.Awaited != obstacle {
		m.Awaited, m.AwaitedSince = obstacle, now
	}
	if obstacle.State == api.StepRunning && now.Sub(m.AwaitedSince) > stallTimeout {
		m.set(api.StepDeferred, obstacle.Message+"; see mesh status")
	}
}

func (r recoverer) methodContext(tx pgx.Tx) *extension.MethodContext {
	return &extension.MethodContext{Context: r.c, Tx: tx, Caller: extension.Caller{Name: r.By}}
}

// moduleObstacle returns the state in which a module must wait, or the zero value. A release needs all the nodes that have the
// module or its databases, whereas a module that was only sent to the lost nodes needs no other.
func (r recoverer) moduleObstacle(ctx context.Context, tx pgx.Tx, module string, needsRelease bool) (none step, _ error) {
	needed := map[string][]string{} // modules by node
	for _, node := range r.data.Assigned[module] {
		needed[node] = []string{module}
	}
	for _, d := range r.usedDatabases(module) {
		for _, node := range r.data.Mesh.ProviderNodes(d.Node) {
			needed[node] = append(needed[node], d.Provider)
		}
	}
	users := []string{module}
	if slices.Contains(r.data.Incomplete[module], api.OnlyDatabase) {
		users = append(users, r.data.Sharers(module)...)
	}
	for _, user := range users[1:] {
		for _, node := range r.data.Assigned[user] {
			needed[node] = append(needed[node], user)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(needed)) {
		if node := r.Nodes[name]; node == nil || (!node.Lost && !needsRelease) {
			continue
		}
		obstacle, err := r.awaitNode(ctx, tx, name, needed[name])
		if err != nil {
			return none, err
		}
		if obstacle != none {
			return obstacle, nil
		}
	}
	for _, owner := range slices.Sorted(maps.Values(r.data.Mesh.Shares[module])) {
		if slices.Contains(r.data.Incomplete[owner], api.OnlyDatabase) {
			return step{api.StepDeferred, "waiting for the database of " + owner}, nil
		}
	}
	return r.awaitOtherRuns(ctx, tx, users)
}

// awaitNode waits until a node has reported the outcome of each of the modules. A restore would otherwise race its provider's start.
func (r recoverer) awaitNode(ctx context.Context, tx pgx.Tx, name string, modules []string) (none step, _ error) {
	if conflicts := r.data.Conflicts.On(name); len(conflicts) > 0 {
		return step{api.StepDeferred, conflicts[0].String() + "; " + conflicts[0].Remedy()}, nil
	}
	if r.Nodes[name].State != api.StepDone || slices.Contains(r.data.Unreachable, name) {
		return step{api.StepDeferred, "waiting for node " + name}, nil
	}
	last, err := delivery.ReadPushed(ctx, tx, name)
	if err != nil {
		return none, err
	}
	for _, module := range modules {
		blocked, isBlocked := r.blocked[module]
		unsent := slices.Contains(r.Nodes[name].Unsent, module)
		switch outcome, _ := last.Outcome(module); {
		case unsent && isBlocked:
			return step{api.StepDeferred, blocked.Message + "; " + blocked.Remedy}, nil
		case unsent:
			return step{api.StepDeferred, "waiting for the other members of postgres-cluster"}, nil
		case last.Has(module) && outcome == "":
			return step{api.StepRunning, "waiting for " + name + " to apply " + module}, nil
		}
	}
	return none, nil
}

func (r recoverer) awaitOtherRuns(ctx context.Context, tx pgx.Tx, modules []string) (none step, _ error) {
	holds, err := moduledata.Holds(ctx, tx)
	if err != nil {
		return none, err
	}
	for _, module := range modules {
		if hold, held := holds[module]; held {
			return step{api.StepDeferred, "waiting for " + hold.String()}, nil
		}
	}
	active, err := r.Backups.FindActiveRun(ctx, tx, modules[0])
	if err != nil {
		return none, err
	}
	if active != nil {
		return step{api.StepRunning, "waiting for the " + active.Kind + " run " + active.ID}, nil
	}
	return none, nil
}

func (r recoverer) followRun(ctx context.Context, tx pgx.Tx, m *recoveredModule) error {
	run, err := r.Backups.FindRun(ctx, tx, m.Run)
	if err != nil {
		return err
	}
	if run == nil {
		m.Run = ""
		return nil
	}
	if run.CurrentStep != "" {
		m.set(api.StepRunning, run.CurrentStep)
		return nil
	}
	m.Run, m.Scanned = "", true
	switch {
	case run.Failure != "" && run.Kind == api.RunScan:
		return failure(run.Failure + "; " + adviseEmptyStart(run.Module))
	case run.Failure != "":
		return failure(run.Failure)
	}
	if run.Kind == api.RunRestore {
		m.Backup = run.Backup
	}
	m.Notes = append(m.Notes, run.Notes...)
	return nil
}

func adviseEmptyStart(module string) string {
	return "to start without the data, run mesh backup adopt " + module
}

// restoreModule restores the missing parts of a module's newest backup to where they were.
func (r recoverer) restoreModule(ctx context.Context, tx pgx.Tx, module string, m *recoveredModule) error {
	backups, err := r.Backups.List(ctx, tx, module)
	if err != nil {
		return err
	}
	if len(backups) == 0 {
		return failure("it has no backup; " + adviseEmptyStart(module))
	}
	source := backups[0]
	isNewer := source.Time.Truncate(time.Second).After(r.BackupTime)
	if isNewer || slices.Contains(r.Changing, module) { // every move writes a backup
		silent, err := r.silentSurvivor(ctx, tx)
		if err != nil {
			return err
		}
		if silent != "" {
			m.set(api.StepDeferred, "waiting for node "+silent+", to which it may have moved after the mesh's backup")
			return nil
		}
	}
	source.Parts = slices.DeleteFunc(r.lostParts(r.data, source.Parts), func(part api.BackupPart) bool {
		return !slices.Contains(r.data.Incomplete[module], survey.DataKind(part))
	})
	if len(source.Parts) == 0 {
		return failure(fmt.Sprintf("its newest backup has only %s; restore it with mesh backup restore %s, or %s",
			survey.DescribeWithNodes(backups[0].Parts), module, adviseEmptyStart(module)))
	}
	m.Notes = nil
	for _, part := range r.lostParts(r.data, r.data.DeployedData(module)) {
		if survey.IndexOfPart(backups[0].Parts, part) < 0 {
			m.Notes = append(m.Notes, fmt.Sprintf("the backup lacks the %s of %s", part, part.Node))
		}
	}
	in := api.RestoreIn{Module: module, Secrets: &api.ResealedSecrets{Sealed: r.Resealed}, Backup: source.ID}
	if len(source.Parts) == len(backups[0].Parts) { // data that has survived may have been migrated since, so it keeps its version
		choice, err := r.chooseVersion(ctx, tx, module, source, isNewer)
		if err != nil {
			return err
		}
		in.WithVersion = choice.ofBackup
		if choice.note != "" {
			m.Notes = append(m.Notes, choice.note)
		}
	}
	if m.Later != nil {
		if err := r.chooseAfterLaterVersion(ctx, tx, m, &in); err != nil {
			return err
		}
	}
	return r.startRun(ctx, tx, m, in, source)
}

// startRun starts a module's restore, unless a dry run shows that it needs the recovery key.
func (r recoverer) startRun(ctx context.Context, tx pgx.Tx, m *recoveredModule, in api.RestoreIn, source api.DataBackup) error {
	rehearsal := in
	rehearsal.DryRun = true
	planned, err := r.Backups.StartRestore(ctx, r.methodContext(tx), rehearsal, source)
	if err != nil {
		return err
	}
	if m.Locked = planned.Secrets; len(m.Locked) > 0 {
		m.set(api.StepDeferred, "waiting for the recovery's command to open its secrets with the recovery key")
		return nil
	}
	started, err := r.Backups.StartRestore(ctx, r.methodContext(tx), in, source)
	if err != nil {
		return err
	}
	m.Run = started.ID
	m.set(api.StepRunning, "restore backup "+in.Backup)
	return nil
}

// silentSurvivor returns a node that is not known to be lost and has not reported, or "".
func (r *Progress) silentSurvivor(ctx context.Context, q extension.Queryer) (string, error) {
	all, err := delivery.ReadPushedToAll(ctx, q, slices.Collect(maps.Keys(r.Nodes)))
	if err != nil {
		return "", err
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if !r.Nodes[name].Lost && !hasReported(all[name]) {
			return name, nil
		}
	}
	return "", nil
}

// startModule starts a module that has its data, unless it runs or an operator had stopped it.
func (r recoverer) startModule(ctx context.Context, tx pgx.Tx, module string, m *recoveredModule) error {
	unapplied, err := r.findUnapplied(ctx, tx, module)
	if err != nil {
		return err
	}
	if !m.Start && len(unapplied) == 0 {
		return r.finish(ctx, tx, m, module)
	}
	if m.Release != "" { // it has failed, and no operator has started the module since
		return nil
	}
	if err := r.checkNotDowngraded(ctx, tx, module, m.Later); err != nil {
		return err
	}
	release := api.ReleaseWorkflow{Module: module, Kind: api.ReleaseScale, By: r.By, Reason: "start after the recovery", WithData: true, Nodes: unapplied}
	if m.Start {
		release.Nodes = nil
		if err := inventory.SetStopped(ctx, r.c, tx, module, false); err != nil {
			return err
		}
	}
	if m.Release, err = r.Releases.Start(ctx, tx, api.WorkflowRelease, release); err != nil {
		return err
	}
	m.Start, m.DoneBefore = false, r.count(api.StepDone)
	m.set(api.StepRunning, "start")
	return nil
}

// findUnapplied returns the recovered nodes on which a module has failed, or lacks its workloads although it is not stopped.
func (r recoverer) findUnapplied(ctx context.Context, tx pgx.Tx, module string) (nodes []string, _ error) {
	stopped, err := inventory.Stopped(ctx, tx)
	if err != nil {
		return nil, err
	}
	all, err := delivery.ReadPushedToAll(ctx, tx, r.data.Assigned[module])
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		last := all[name]
		outcome, _ := last.Outcome(module)
		idle := hasWorkloads(r.data.ManifestOn(module, name).Resources) && !hasWorkloads(last.ResourcesOf(module)) && !slices.Contains(stopped, module)
		if last.Has(module) && !last.Restored && (idle || api.ApplyFailed(outcome)) {
			nodes = append(nodes, name)
		}
	}
	return nodes, nil
}

func hasWorkloads(resources []schema.Resource) bool {
	return len(compose.WithoutWorkloads(resources)) < len(resources)
}

func (r *Progress) mayStartAgain(m *recoveredModule) bool {
	return m.State == api.StepFailed && m.Release != "" && r.count(api.StepDone) > m.DoneBefore
}

func (r recoverer) followRelease(ctx context.Context, tx pgx.Tx, m *recoveredModule) error {
	var release *api.Release
	if err := tx.QueryRow(ctx, `SELECT (SELECT status FROM mesh.releases WHERE id = $1::text::bigint)`, m.Release).Scan(&release); err != nil {
		return fmt.Errorf("read release %s: %w", m.Release, err)
	}
	switch {
	case release == nil: // the module has been removed
		m.Release = ""
	case release.State == api.ReleaseSucceeded:
		return r.finish(ctx, tx, m, release.Module)
	case release.Done():
		return failure(release.Message)
	}
	return nil
}

func (r recoverer) finish(ctx context.Context, tx pgx.Tx, m *recoveredModule, module string) error {
	stopped, stoppedErr := inventory.Stopped(ctx, tx)
	backups, err := r.Backups.List(ctx, tx, module)
	if err := errors.Join(stoppedErr, err); err != nil {
		return err
	}
	message := "running"
	if slices.Contains(stopped, module) {
		message = "stopped as before"
	}
	if i := slices.IndexFunc(backups, func(b api.DataBackup) bool { return b.ID == m.Backup }); i >= 0 {
		message += ", with its data of " + backups[i].Time.UTC().Format(time.RFC3339)
	}
	m.set(api.StepDone, strings.Join(append([]string{message}, m.Notes...), "; "))
	return nil
}
