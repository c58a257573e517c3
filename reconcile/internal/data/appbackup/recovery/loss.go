package recovery

import (
	"context"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	protocol "github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
)

// Prepare records what each node ran, and stops the modules whose data was on the first one. earlier is the recovery that the
// backup contains, and may be empty.
func (r *Progress) Prepare(ctx context.Context, c *extension.Context, tx pgx.Tx, from backupfile.Summary, earlier *Progress) (err error) {
	r.BackupTime = from.Made
	r.FirstNode = from.Node
	r.Modules = map[string]*recoveredModule{}
	if r.Nodes, err = readRunningVersions(ctx, tx); err != nil {
		return err
	}
	if r.Nodes[from.Node] == nil {
		return api.NoNode(from.Node)
	}
	for _, m := range from.Held { // the installer starts those
		delete(r.Nodes[from.Node].Versions, m.Module)
	}
	r.inheritUnfinished(earlier)
	return r.markLost(ctx, c, tx, from.Node)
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
		outdated, err := inventory.IsHostOutdated(ctx, q, name)
		if err != nil {
			return nil, err
		}
		nodes[name] = &recoveredNode{State: api.StepPending, Outdated: outdated, Versions: map[string]parts.Version{}}
		for module := range last.Manifests() {
			nodes[name].Versions[module] = last.Deployed(module).Version(module)
		}
	}
	return nodes, nil
}

// inheritUnfinished takes over the modules that an earlier recovery had not brought back at the time of the backup.
func (r *Progress) inheritUnfinished(earlier *Progress) {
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
}

func (r *Progress) reopen(module string) *recoveredModule {
	if r.Modules[module] == nil {
		r.Modules[module] = &recoveredModule{}
	}
	m := r.Modules[module]
	m.step, m.Release = step{State: api.StepPending}, ""
	return m
}

// hasReported reports whether a node has reported to the restored mesh.
func hasReported(last parts.Node) bool {
	return last.Report.Node != "" && !inventory.PredatesRestore(last.Report)
}

// HasSurvived reports whether a node's machine is known to be the one that ran its modules.
func HasSurvived(last parts.Node) bool {
	return hasReported(last) && (protocol.RunningGeneration(last.Report) > 0 || len(last.Report.Resources) > 0)
}

// nameAsLost accepts an operator's word that a node is lost, unless the node contradicts it.
func (r *Progress) nameAsLost(ctx context.Context, c *extension.Context, tx pgx.Tx, name string) error {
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
	if node.State == api.StepDone || HasSurvived(last) {
		return &api.Error{
			Code: api.CodeConflict, Message: name + " has reported since the mesh was recovered, so its data is newer than the backups",
			Remedy: "omit --lost " + name + "; if it was lost later, use mesh backup restore MODULE --to NODE",
		}
	}
	return r.markLost(ctx, c, tx, name)
}

func (r *Progress) markLost(ctx context.Context, c *extension.Context, tx pgx.Tx, name string) error {
	data, err := survey.Take(ctx, tx)
	if err != nil {
		return err
	}
	node := r.Nodes[name]
	node.Lost, node.Unsent = true, nil
	node.set(api.StepPending, "")
	for _, module := range slices.Sorted(maps.Keys(node.Versions)) {
		if data.Removals[module].Run == "" && slices.Contains(data.Assigned[module], name) {
			node.Unsent = append(node.Unsent, module)
			r.reopen(module)
		}
	}
	for _, module := range slices.Sorted(maps.Keys(data.Mesh.Manifests)) {
		lost := slices.DeleteFunc(r.lostParts(data, data.OwnedData(module)), func(part api.BackupPart) bool {
			return !slices.Contains(data.Mesh.ProviderNodes(part.Node), name)
		})
		if len(lost) == 0 || data.Removals[module].Run != "" {
			continue
		}
		if err := r.StopWithoutData(ctx, c, tx, data, module, dataKinds(lost)); err != nil {
			return err
		}
	}
	return nil
}

// lostParts returns those of the parts that were on lost nodes. A cluster's database is lost with its last member.
func (r *Progress) lostParts(data *survey.Survey, parts []api.BackupPart) []api.BackupPart {
	survives := func(node string) bool { return r.Nodes[node] == nil || !r.Nodes[node].Lost }
	return slices.DeleteFunc(slices.Clone(parts), func(part api.BackupPart) bool {
		if part.Node == dbcluster.AllMembers {
			return slices.ContainsFunc(data.Assigned[dbcluster.Module], survives)
		}
		return survives(part.Node)
	})
}

func dataKinds(parts []api.BackupPart) (kinds []string) {
	for _, part := range parts {
		kinds = append(kinds, survey.DataKind(part))
	}
	return kinds
}

// StopWithoutData marks some kinds of a module's data as incomplete, and stops the modules that use them.
func (r *Progress) StopWithoutData(
	ctx context.Context, c *extension.Context, tx pgx.Tx, data *survey.Survey, module string, kinds []string,
) error {
	if r.Manual && isPartOfMesh(data, module) {
		return nil
	}
	missing := slices.Concat(data.Incomplete[module], kinds)
	users := []string{module}
	if slices.Contains(missing, api.OnlyDatabase) {
		users = append(users, data.Sharers(module)...)
	}
	stopped, err := inventory.Stopped(ctx, tx)
	if err != nil {
		return err
	}
	for _, user := range users {
		if data.Removals[user].Run != "" {
			continue
		}
		m := r.reopen(user)
		m.Start = m.Start || (len(data.Deployed[user]) > 0 && !slices.Contains(stopped, user))
		if err := inventory.SetStopped(ctx, c, tx, user, true); err != nil {
			return err
		}
	}
	_, err = moduledata.SetMissing(ctx, tx, module, missing)
	return err
}

// withdrawLoss completes the data that counts as missing only because a node was named as lost.
func (r *Progress) withdrawLoss(ctx context.Context, c *extension.Context, tx pgx.Tx, data *survey.Survey, name string) error {
	lostKinds := func(module string) []string {
		return dataKinds(r.lostParts(data, append(data.OwnedData(module), data.AssignedData(module)...)))
	}
	before := map[string][]string{}
	for module := range data.Incomplete {
		before[module] = lostKinds(module)
	}
	r.Nodes[name].Lost, r.Nodes[name].Unsent = false, nil
	for _, module := range slices.Sorted(maps.Keys(before)) {
		data.Incomplete[module] = without(data.Incomplete[module], without(before[module], lostKinds(module)))
		if _, err := moduledata.SetMissing(ctx, tx, module, data.Incomplete[module]); err != nil {
			return err
		}
		if len(data.Incomplete[module]) == 0 {
			delete(data.Incomplete, module)
		}
		if err := r.cancelStops(ctx, c, tx, data, module); err != nil {
			return err
		}
	}
	return nil
}

// cancelStops lets the users of a module's data keep running on the surviving nodes, unless they lack any data.
func (r *Progress) cancelStops(ctx context.Context, c *extension.Context, tx pgx.Tx, data *survey.Survey, module string) error {
	incomplete := data.Incomplete.WithSharers(data.Mesh.Shares)
	for _, user := range append(data.Sharers(module), module) {
		if m := r.Modules[user]; m != nil && m.Start && incomplete[user] == nil {
			if err := inventory.SetStopped(ctx, c, tx, user, false); err != nil {
				return err
			}
			m.Start = false // only the replicas that were sent as stopped need a release
		}
	}
	return nil
}

// ReassessLoss follows the adoption of data that had moved after the mesh's backup. If the module has thereby left the lost
// nodes, the next push must not stop it. Otherwise, the data that has stayed there is still missing.
func (r *Progress) ReassessLoss(ctx context.Context, c *extension.Context, tx pgx.Tx, module string) error {
	if m := r.Modules[module]; m == nil || m.State == api.StepDone {
		return nil
	}
	data, err := survey.Take(ctx, tx)
	if err != nil {
		return err
	}
	if lost := r.lostParts(data, data.AssignedData(module)); len(lost) > 0 {
		return r.StopWithoutData(ctx, c, tx, data, module, dataKinds(lost))
	}
	return r.cancelStops(ctx, c, tx, data, module)
}
