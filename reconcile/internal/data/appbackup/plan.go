package appbackup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// transfer is a part, and the node that is to save or receive it.
type transfer struct {
	api.BackupPart
	node string
}

// stepPerNode returns a step for each node of the transfers, in their order.
func stepPerNode(kind command.Kind, transfers []transfer) (steps []step) {
	for _, t := range transfers {
		i := slices.IndexFunc(steps, func(s step) bool { return s.Node == t.node })
		if i < 0 {
			i, steps = len(steps), append(steps, step{Action: kind.Name, Node: t.node})
		}
		steps[i].Parts = append(steps[i].Parts, t.BackupPart)
	}
	return steps
}

func inPlace(parts []api.BackupPart) []transfer {
	transfers := make([]transfer, len(parts))
	for i, part := range parts {
		transfers[i] = transfer{part, part.Node}
	}
	return transfers
}

// backupSteps returns the steps that write a backup, and the step that applies the retention. That one also cleans up
// after a failure, which frees the space of a full target. With keepAll, it only cleans up.
func backupSteps(parts []api.BackupPart, keepAll bool) (steps []step, expire step) {
	steps = stepPerNode(command.BackupSave, inPlace(parts))
	expire = step{Action: command.BackupExpire.Name, Node: parts[0].Node, KeepAll: keepAll, Optional: true}
	steps[0].Undo = []step{expire}
	return append(steps, step{Action: command.BackupRecord.Name, Node: parts[0].Node}), expire
}

func (p *planner) planBackup(r *run) error {
	if !p.settings.writesToTarget() {
		return p.planLocalBackup(r)
	}
	module := r.Module
	parts, err := p.dataToSave(module)
	if err != nil {
		return err
	}
	steps, expire := backupSteps(parts, false)
	steps = slices.Insert(steps, len(steps)-1, p.escrowSteps(module)...) // before the record
	if module == api.MeshBackups {
		steps = slices.Insert(steps, 1, p.recoverySteps(parts[0].Node)...)
	}
	for _, s := range steps {
		if err := p.CheckHostsCurrent(s.Parts); err != nil {
			return err
		}
	}
	steps = append(steps, expire)
	r.Plan = steps
	return nil
}

// dataToSave returns at least one part.
func (p *planner) dataToSave(module string) ([]api.BackupPart, error) {
	if module == api.MeshBackups {
		node, err := p.anyNode(module)
		if err != nil { // the step waits for the node, and reports the problem
			node = p.settings.Node
		}
		return []api.BackupPart{{Kind: api.PartMesh, Name: recovery.PartState, Node: node}}, nil
	}
	if survey.ServesDatabases(p.Mesh.Manifests[module].Document) {
		return nil, &api.Error{
			Code: api.CodeUnsupported, Message: "the databases of " + module + " are backed up and moved with the modules that own them",
			Remedy: "mesh database ls lists those; mesh move MODULE --provider " + module + "@NODE moves one",
		}
	}
	if conflict := p.Conflicts.Of(module); conflict != nil { // the older copy would become the newest backup
		return nil, conflict.Refusal()
	}
	if len(p.Incomplete[module]) > 0 { // so would the incomplete one
		return nil, p.Incomplete.Refusal(module)
	}
	if hold, held := p.Removals[module]; held { // or a partly deleted one
		return nil, &api.Error{Code: api.CodeConflict, Message: "cannot back up " + module + " during " + hold.String(), Remedy: hold.Remedy()}
	}
	parts := p.DeployedData(module)
	if len(parts) == 0 {
		return nil, noDataError(module)
	}
	return parts, nil
}

func noDataError(module string) *api.Error {
	return &api.Error{Code: api.CodeNotFound,
		Message: module + " has no deployed volume, data directory or database", Remedy: "mesh backup status"}
}

// change describes a restore or move to plan.
type change struct {
	module    string
	move      relocation // zero if the data stays where it is
	transfers []transfer
	backup    []api.BackupPart // to save once the module has stopped, for a move
}

func (p *planner) planMove(ctx context.Context, in api.MoveIn) ([]step, error) {
	if err := p.settings.checkWriter(); err != nil {
		return nil, err
	}
	parts, err := p.dataToSave(in.Module)
	if err != nil {
		return nil, err
	}
	c := change{module: in.Module, backup: parts}
	if c.move, err = p.planRelocation(in, ""); err != nil {
		return nil, err
	}
	if c.move.Provider != "" && c.move.OldProvider == "" {
		return nil, invalid("%s has no %s database to move", in.Module, c.move.Provision)
	}
	if c.move.Provider == c.move.OldProvider {
		c.move.databaseMove = databaseMove{}
	}
	if c.move.To == "" && c.move.Provider == "" {
		return nil, invalid("the data of %s is already there", in.Module)
	}
	if err := p.checkFilesCovered(c.move); err != nil {
		return nil, err
	}
	for _, part := range parts {
		err := p.CheckNodes(part.Node)
		if isHostOutdated(err) {
			return nil, err
		}
		if err != nil {
			return nil, &api.Error{Code: api.CodeBlocked, Message: err.Error(), Remedy: "if the node is lost, use mesh backup restore with the same flags"}
		}
		switch {
		case part.Kind != api.PartDatabase && part.Node == c.move.From:
			c.transfers = append(c.transfers, transfer{part, c.move.To})
		case part.Kind == api.PartDatabase && part.Provider+"@"+part.Node == c.move.OldProvider:
			t := transfer{BackupPart: part}
			t.Provider, t.node, _ = strings.Cut(c.move.Provider, "@")
			c.transfers = append(c.transfers, t)
		}
	}
	if err := p.checkReplicasReachable(p.affectedModules(c)); err != nil {
		return nil, err
	}
	return p.planChange(ctx, c)
}

// checkFilesCovered refuses to move a replica that is assigned but not deployed, as after a drain. Only a deployed version
// shows which files to take along.
func (p *planner) checkFilesCovered(m relocation) error {
	if _, deployed := p.Deployed[m.Module][m.From]; deployed || m.From == "" {
		return nil
	}
	hasVolume := slices.ContainsFunc(p.Volumes[m.Module], func(v api.Volume) bool { return v.Node == m.From })
	if !hasVolume && len(p.Files(m.Module, m.From, p.ManifestOn(m.Module, m.From))) == 0 {
		return nil
	}
	return &api.Error{
		Code: api.CodeBlocked, Message: fmt.Sprintf("%s is not deployed on %s, so a move would leave its files there", m.Module, m.From),
		Remedy: "first run mesh deploy " + m.Module,
	}
}

// checkReplicasReachable refuses a move while a replica cannot be stopped.
func (p *planner) checkReplicasReachable(modules []string) error {
	for _, module := range modules {
		for _, node := range p.Assigned[module] {
			if slices.Contains(p.Unreachable, node) {
				return &api.Error{
					Code: api.CodeBlocked, Message: fmt.Sprintf("%s is unreachable, so its replica of %s cannot be stopped and may still write", node, module),
					Remedy: "wait for the node; if it is lost, first run mesh node drain " + node,
				}
			}
		}
	}
	return nil
}

func (p *planner) planRestore(ctx context.Context, in api.RestoreIn, backup api.DataBackup, newServers bool) (_ []step, err error) {
	var files, databases []api.BackupPart
	var origins []string
	for _, part := range backup.Parts {
		switch {
		case part.Kind == api.PartDatabase && in.Only != api.OnlyFiles:
			databases = append(databases, part)
		case part.Kind != api.PartDatabase && in.Only != api.OnlyDatabase && part.Node == cmp.Or(in.From, part.Node):
			files, origins = append(files, part), slices.Compact(append(origins, part.Node))
		}
	}
	if used := p.WithoutAbandoned(in.Module, databases); len(used) > 0 {
		databases = used
	}
	switch {
	case len(backup.Parts) == 0:
		return nil, &api.Error{
			Code: api.CodeConflict, Message: fmt.Sprintf("restore point %s has no data, and %s has been deployed again since its removal", backup.ID, in.Module),
			Remedy: "to return to the point's version and config, first run mesh rm " + in.Module,
		}
	case len(files)+len(databases) == 0, len(files) == 0 && in.From != "" && (in.To == "" || slices.ContainsFunc(backup.Parts, survey.IsFile)):
		return nil, &api.Error{
			Code: api.CodeInvalidInput, Message: fmt.Sprintf("backup %s has nothing that matches; it contains %s", backup.ID, survey.DescribeWithNodes(backup.Parts)),
			Remedy: "change --from or --only, or choose another backup from mesh backup ls " + in.Module,
		}
	case len(origins) > 1 && in.To != "":
		return nil, invalid("backup %s has files from %s; choose one replica with --from", backup.ID, strings.Join(origins, " and "))
	case len(databases) == 0 && in.Provider != "":
		return nil, invalid("--provider needs a database to restore")
	}
	c := change{module: in.Module}
	movesDatabase := in.Provider != "" || slices.ContainsFunc(databases, func(dump api.BackupPart) bool { return p.HasLostDatabase(in.Module, dump) })
	if c.move, err = p.planRestoredReplica(in.MoveIn, origins, movesDatabase); err != nil {
		return nil, err
	}
	if c.move.Provider != "" && len(p.WithProvision(databases, c.move.Provision)) == 0 {
		return nil, invalid("backup %s has no %s database for %s", backup.ID, c.move.Provision, in.Provider)
	}
	if err := p.relocateLostDatabases(in.MoveIn, databases, &c.move); err != nil {
		return nil, err
	}
	if newServers {
		if err := p.createOnNewServers(in.Module, databases, &c.move); err != nil {
			return nil, err
		}
	}
	if err := p.createMissingDatabases(in.Module, databases, &c.move); err != nil {
		return nil, err
	}
	for _, part := range databases {
		t, err := p.databaseDestination(in.Module, part, databases, c.move)
		if err != nil {
			return nil, err
		}
		c.transfers = append(c.transfers, t)
	}
	for _, part := range files {
		node, assigned := in.To, p.Assigned[in.Module]
		switch {
		case node != "":
		case slices.Contains(assigned, part.Node):
			node = part.Node
		case len(assigned) == 1 && len(origins) == 1:
			node = assigned[0]
		default:
			return nil, unassignedOriginError(in.Module, part.Node, origins, assigned)
		}
		if err := p.checkMounted(in.Module, node, part); err != nil {
			return nil, err
		}
		c.transfers = append(c.transfers, transfer{part, node})
	}
	return p.planChange(ctx, c)
}

// unassignedOriginError refuses to restore files from a node that the module has left. origins are the nodes whose files the backup has.
func unassignedOriginError(module, node string, origins, assigned []string) error {
	remedy := "choose a node with --from " + node + " --to NODE"
	if i := slices.IndexFunc(origins, func(origin string) bool { return slices.Contains(assigned, origin) }); i >= 0 {
		remedy = "restore a replica that remains with --from " + origins[i] + ", or assign the module to " + node + " again"
	}
	return invalid("%s is not assigned to %s, where its files were; %s", module, node, remedy)
}

// planRestoredReplica chooses the replica that a restore relocates. origins are the nodes that its files come from. Without
// files, it is the replica that the request names, or else the only one that is lost.
func (p *planner) planRestoredReplica(in api.MoveIn, origins []string, movesDatabase bool) (relocation, error) {
	assigned := p.Assigned[in.Module]
	lost := slices.DeleteFunc(slices.Clone(assigned), func(node string) bool { return !p.IsLost(node) })
	origin := in.From
	switch {
	case len(origins) == 1:
		origin = origins[0]
	case origin != "":
	case len(lost) == 1:
		origin = lost[0]
	case len(lost) == 0 && len(assigned) > 1 && movesDatabase:
		in.To = "" // only the database needs a new node
	}
	in.From = ""
	return p.planRelocation(in, origin)
}

// databaseDestination chooses the database that a dump replaces. dumps are all those of the backup.
func (p *planner) databaseDestination(module string, part api.BackupPart, dumps []api.BackupPart, planned relocation) (transfer, error) {
	provision := p.ProvisionOf(part.Provider, part.Node)
	t, current := transfer{BackupPart: part}, p.WithProvision(p.Databases(module), provision)
	count, move := len(p.WithProvision(dumps, provision)), planned.databaseFor(provision)
	switch i := slices.IndexFunc(current, func(d api.BackupPart) bool { return d.Name == part.Name && d.Node == part.Node }); {
	case count == 1 && move.Provider != "":
		t.Name = move.Database
		t.Provider, t.node, _ = strings.Cut(move.Provider, "@")
	case count == 1 && len(current) == 1:
		t.Name, t.Provider, t.node = current[0].Name, current[0].Provider, current[0].Node
	case i >= 0 && move.Provider == "":
		t.node = part.Node
	default:
		return t, invalid("%s no longer has the %s on %s; pass --provider %s@NODE, or --only files", module, part, part.Node, part.Provider)
	}
	return t, nil
}

// planChange returns the steps of a restore or move. In place, the download comes first, so that it can fail without
// downtime. The start of the module is the commit point; see checkStart.
func (p *planner) planChange(ctx context.Context, c change) (steps []step, err error) {
	for _, t := range c.transfers {
		if slices.Contains(p.Unreachable, t.node) {
			remedy := "choose another node with --to NODE or --provider " + cmp.Or(t.Provider, "postgres") + "@NODE"
			return nil, &api.Error{Code: api.CodeBlocked, Message: t.node + " is unreachable", Remedy: remedy}
		}
		if err := p.CheckNodes(t.node); err != nil {
			return nil, err
		}
	}
	if len(p.Incomplete[c.module]) == 0 { // otherwise no copy can be deleted, so there would be no remedy
		if err := p.checkKeepsNewerCopies(ctx, c); err != nil {
			return nil, err
		}
	}
	stopped, err := inventory.Stopped(ctx, p.q)
	if err != nil {
		return nil, err
	}
	modules := p.affectedModules(c)
	running := slices.DeleteFunc(slices.Clone(modules), func(module string) bool { return slices.Contains(stopped, module) })
	stop := releaseStep(actionStop, modules, releaseStep(actionStart, running)...)
	stage, swap, commit := replacementSteps(c)
	switch {
	case c.move.Module == "" && p.lacksData(c.module): // the stop also gives a new machine the version that names the paths
		steps = slices.Concat(stop, stage, swap)
	case c.move.Module == "":
		steps = slices.Concat(stage, stop, swap)
	case c.backup == nil:
		steps = slices.Concat(p.relocationStep(c, modules, releaseStep(actionStart, running)...), stage, swap)
	default:
		save, expire := backupSteps(c.backup, true) // a backup taken as a precaution must outlast the move
		steps = slices.Concat(precopySteps(c), stop, save, p.relocationStep(c, modules), stage, swap)
		commit = append(commit, expire)
	}
	if len(running) > 0 && running[0] == c.module {
		undo := step{Action: actionStop, Modules: running[:1]}
		if !p.lacksData(c.module) && slices.ContainsFunc(steps, step.canMoveBack) {
			undo.Origin = recordedPlace(p.Mesh, c.module, p.HasFiles(c.module))
		}
		steps = append(steps, releaseStep(actionStart, running[:1], undo)...)
		running = running[1:]
	}
	for _, s := range slices.Concat(releaseStep(actionStart, running), commit) {
		s.Optional = true
		steps = append(steps, s)
	}
	return steps, nil
}

// replacementSteps returns the three stages in which the transfers replace the data on their nodes.
func replacementSteps(c change) (stage, swap, commit []step) {
	stage, swap = stepPerNode(command.RestoreStage, c.transfers), stepPerNode(command.RestoreSwap, c.transfers)
	for i, revert := range stepPerNode(command.RestoreRevert, c.transfers) {
		revert.Optional = c.backup != nil // a move leaves the original data alone, so the module can start without this step
		swap[i].Undo = []step{revert}
		revert.Optional = true
		stage[i].Undo = []step{revert}
	}
	return stage, swap, stepPerNode(command.RestoreCommit, c.transfers)
}

// precopySteps check that the new nodes reach the target, and upload most of the files while the module still runs.
func precopySteps(c change) (steps []step) {
	var files []api.BackupPart
	for _, t := range c.transfers {
		if t.Kind != api.PartDatabase {
			files = append(files, t.BackupPart)
		}
	}
	for _, s := range stepPerNode(command.BackupSave, c.transfers) {
		steps = append(steps, step{Action: s.Action, Node: s.Node, Precopy: true})
	}
	for _, s := range stepPerNode(command.BackupSave, inPlace(files)) {
		s.Precopy = true
		steps = append(steps, s)
	}
	return steps
}

// releaseStep returns one step, or none if there are no modules.
func releaseStep(action string, modules []string, undo ...step) []step {
	if len(modules) == 0 {
		return nil
	}
	return []step{{Action: action, Modules: modules, Undo: undo}}
}

// affectedModules returns the module, followed by those that share a database that is replaced. It omits those that are
// neither assigned nor deployed.
func (p *planner) affectedModules(c change) (modules []string) {
	present := func(module string) bool { return len(p.Assigned[module])+len(p.Deployed[module]) > 0 }
	if slices.ContainsFunc(c.transfers, func(t transfer) bool { return t.Kind == api.PartDatabase }) {
		modules = slices.DeleteFunc(p.Sharers(c.module), func(module string) bool { return !present(module) })
	}
	if present(c.module) || c.move.To != "" {
		return slices.Insert(modules, 0, c.module)
	}
	return modules
}

func invalid(format string, args ...any) error {
	return &api.Error{Code: api.CodeInvalidInput, Message: fmt.Sprintf(format, args...)}
}
