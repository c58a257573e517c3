package appbackup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/recovery"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/backup/archive"
	"github.com/mesh-control/mesh/reconcile/delivery"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/dbcluster"
	"github.com/mesh-control/mesh/reconcile/internal/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/splice"
	"github.com/mesh-control/mesh/reconcile/inventory"
)

// PrepareRecovery records what each node ran, and stops the modules whose data was on the first one, if [recovery.IsRequested].
// The installer calls it on a database that it has just loaded, which still has that node's last declaration and report. No
// controller can therefore start a module without its data.
func PrepareRecovery(ctx context.Context, c *extension.Context, tx pgx.Tx, from archive.Summary) error {
	if !recovery.IsRequested(ctx) {
		if _, err := tx.Exec(ctx, `DELETE FROM mesh.recovery`); err != nil {
			return fmt.Errorf("delete the record of an earlier recovery: %w", err)
		}
		return awaitDataOf(ctx, tx, from.Node, nil)
	}
	holds, err := moduledata.Holds(ctx, tx)
	if err != nil {
		return err
	}
	if err := abandonRuns(ctx, c, tx, extension.Restore{}); err != nil { // their holds would prevent the stops
		return err
	}
	state := &recoveryState{BackupTime: from.Made, FirstNode: from.Node, Modules: map[string]*recoveredModule{}, Changing: slices.Sorted(maps.Keys(holds))}
	if state.Nodes, err = readRunningVersions(ctx, tx); err != nil {
		return err
	}
	if state.Nodes[from.Node] == nil {
		return api.NoNode(from.Node)
	}
	for _, m := range from.Held { // the installer starts those
		delete(state.Nodes[from.Node].Versions, m.Module)
	}
	if err := state.inheritUnfinished(ctx, tx); err != nil {
		return err
	}
	if err := state.markLost(ctx, c, tx, from.Node); err != nil {
		return err
	}
	return state.save(ctx, tx)
}

func readRunningVersions(ctx context.Context, q extension.Queryer) (map[string]*recoveredNode, error) {
	names, err := inventory.NodeNames(ctx, q)
	if err != nil {
		return nil, err
	}
	nodes := map[string]*recoveredNode{}
	for _, name := range names {
		last, err := delivery.ReadPushed(ctx, q, name)
		if err != nil {
			return nil, err
		}
		nodes[name] = &recoveredNode{recoveryStep: recoveryStep{State: api.StepPending}, Versions: map[string]splice.Version{}}
		for module := range last.Modules {
			running, err := delivery.ReadRunning(ctx, q, last, module)
			if err != nil {
				return nil, err
			}
			nodes[name].Versions[module] = running.Version(module)
		}
	}
	return nodes, nil
}

// inheritUnfinished takes over the modules that an earlier recovery had not brought back at the time of the backup.
func (r *recoveryState) inheritUnfinished(ctx context.Context, q extension.Queryer) error {
	earlier, err := readRecovery(ctx, q)
	if errors.Is(err, errNoRecovery) {
		return nil
	}
	if err != nil {
		return err
	}
	for name, m := range earlier.Modules {
		if m.State != api.StepDone {
			r.reopen(name).Start = m.Start
		}
	}
	if first := earlier.Nodes[r.FirstNode]; first != nil {
		for _, module := range first.Unsent {
			r.Nodes[r.FirstNode].Versions[module] = first.Versions[module]
		}
	}
	return nil
}

func (r *recoveryState) reopen(module string) *recoveredModule {
	if r.Modules[module] == nil {
		r.Modules[module] = &recoveredModule{}
	}
	m := r.Modules[module]
	m.recoveryStep, m.Release = recoveryStep{State: api.StepPending}, ""
	return m
}

// hasReported reports whether a node has reported to the restored mesh.
func hasReported(last delivery.Pushed) bool {
	return last.Report.Node != "" && !inventory.PredatesRestore(last.Report)
}

// hasSurvived reports whether a node's machine is known to be the one that ran its modules.
func hasSurvived(last delivery.Pushed) bool {
	return hasReported(last) && (recovery.RunningGeneration(last.Report) > 0 || len(last.Report.Resources) > 0)
}

// nameAsLost accepts an operator's word that a node is lost, unless the node contradicts it.
func (r *recoveryState) nameAsLost(ctx context.Context, c *extension.Context, tx pgx.Tx, name string) error {
	node := r.Nodes[name]
	if node == nil {
		return api.NoNode(name)
	}
	if node.Lost {
		return nil
	}
	last, err := delivery.ReadPushed(ctx, tx, name)
	if err != nil {
		return err
	}
	if node.State == api.StepDone || hasSurvived(last) {
		return &api.Error{
			Code: api.CodeConflict, Message: name + " has reported since the mesh was restored, so its data is newer than the backups",
			Remedy: "omit --lost " + name + "; if it was lost later, use mesh backup restore MODULE --to NODE",
		}
	}
	return r.markLost(ctx, c, tx, name)
}

func (r *recoveryState) markLost(ctx context.Context, c *extension.Context, tx pgx.Tx, name string) error {
	p, err := newPlanner(ctx, tx, settings{})
	if err != nil {
		return err
	}
	node := r.Nodes[name]
	node.Lost, node.Unsent = true, nil
	node.set(api.StepPending, "")
	for _, module := range slices.Sorted(maps.Keys(node.Versions)) {
		if p.removals[module].Run == "" && slices.Contains(p.assigned[module], name) {
			node.Unsent = append(node.Unsent, module)
			r.reopen(module)
		}
	}
	for _, module := range slices.Sorted(maps.Keys(p.mesh.Manifests)) {
		lost := slices.DeleteFunc(r.lostParts(p, p.ownedData(module)), func(part api.BackupPart) bool {
			return !slices.Contains(p.mesh.ProviderNodes(part.Node), name)
		})
		if len(lost) == 0 || p.removals[module].Run != "" {
			continue
		}
		if err := r.stopWithoutData(ctx, c, tx, p, module, lost); err != nil {
			return err
		}
	}
	return nil
}

// ownedData returns a module's deployed data, or the databases and volumes that it has left if it has no replica.
func (p *planner) ownedData(module string) []api.BackupPart {
	if len(p.deployed[module]) > 0 {
		return p.deployedData(module)
	}
	return p.presentData(module)
}

// lostParts returns those of the parts that were on lost nodes. A cluster's database is lost with its last member.
func (r *recoveryState) lostParts(p *planner, parts []api.BackupPart) []api.BackupPart {
	survives := func(node string) bool { return r.Nodes[node] == nil || !r.Nodes[node].Lost }
	return slices.DeleteFunc(slices.Clone(parts), func(part api.BackupPart) bool {
		if part.Node == dbcluster.AllMembers {
			return slices.ContainsFunc(p.assigned[dbcluster.Module], survives)
		}
		return survives(part.Node)
	})
}

// stopWithoutData marks a module's lost data as incomplete, and stops the modules that use it.
func (r *recoveryState) stopWithoutData(ctx context.Context, c *extension.Context, tx pgx.Tx, p *planner, module string, lost []api.BackupPart) error {
	missing, users := slices.Clone(p.incomplete[module]), []string{module}
	for _, part := range lost {
		missing = append(missing, dataKind(part))
	}
	if slices.Contains(missing, api.OnlyDatabase) {
		users = append(users, p.sharers(module)...)
	}
	stopped, err := inventory.Stopped(ctx, tx)
	if err != nil {
		return err
	}
	for _, user := range users {
		if p.removals[user].Run != "" {
			continue
		}
		m := r.reopen(user)
		m.Start = m.Start || (len(p.deployed[user]) > 0 && !slices.Contains(stopped, user))
		if err := inventory.SetStopped(ctx, c, tx, user, true); err != nil {
			return err
		}
	}
	_, err = moduledata.SetMissing(ctx, tx, module, missing)
	return err
}

// reassessLoss follows the adoption of data that had moved after the mesh's backup. If the module has thereby left the lost
// nodes, the next push must not stop it. Otherwise, the data that has stayed there is still missing.
func reassessLoss(ctx context.Context, c *extension.Context, tx pgx.Tx, module string) error {
	state, err := readRecovery(ctx, tx)
	if errors.Is(err, errNoRecovery) {
		return nil
	}
	if err != nil {
		return err
	}
	if m := state.Modules[module]; m == nil || m.State == api.StepDone {
		return nil
	}
	p, err := newPlanner(ctx, tx, settings{})
	if err != nil {
		return err
	}
	if lost := state.lostParts(p, p.assignedData(module)); len(lost) > 0 {
		return errors.Join(state.stopWithoutData(ctx, c, tx, p, module, lost), state.save(ctx, tx))
	}
	return state.cancelStops(ctx, c, tx, p, module)
}

// assignedData is like [planner.deployedData], but includes the replicas that have not been sent yet.
func (p *planner) assignedData(module string) []api.BackupPart {
	parts := p.databases(module)
	for _, node := range p.assigned[module] {
		parts = append(parts, p.files(module, node, p.manifestOn(module, node))...)
	}
	return parts
}

// withdrawLoss completes the data that counts as missing only because a node was named as lost.
func (r *recoveryState) withdrawLoss(ctx context.Context, c *extension.Context, tx pgx.Tx, p *planner, name string) error {
	lostKinds := func(module string) (kinds []string) {
		for _, part := range r.lostParts(p, append(p.ownedData(module), p.assignedData(module)...)) {
			kinds = append(kinds, dataKind(part))
		}
		return kinds
	}
	before := map[string][]string{}
	for module := range p.incomplete {
		before[module] = lostKinds(module)
	}
	r.Nodes[name].Lost, r.Nodes[name].Unsent = false, nil
	for _, module := range slices.Sorted(maps.Keys(before)) {
		p.incomplete[module] = without(p.incomplete[module], without(before[module], lostKinds(module)))
		if _, err := moduledata.SetMissing(ctx, tx, module, p.incomplete[module]); err != nil {
			return err
		}
		if len(p.incomplete[module]) == 0 {
			delete(p.incomplete, module)
		}
		if err := r.cancelStops(ctx, c, tx, p, module); err != nil {
			return err
		}
	}
	return nil
}

// cancelStops lets the users of a module's data keep running on the surviving nodes, unless they lack any data.
func (r *recoveryState) cancelStops(ctx context.Context, c *extension.Context, tx pgx.Tx, p *planner, module string) error {
	incomplete := p.incomplete.WithSharers(p.mesh.Shares)
	for _, user := range append(p.sharers(module), module) {
		if m := r.Modules[user]; m != nil && m.Start && incomplete[user] == nil {
			if err := inventory.SetStopped(ctx, c, tx, user, false); err != nil {
				return err
			}
		}
	}
	return nil
}
