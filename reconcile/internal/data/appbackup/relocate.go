package appbackup

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/model/capacity"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduleversion"
	"github.com/mesh-control/mesh/reconcile/internal/model/nodehealth"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
)

// relocation changes where a module's replica or database is, without copying data.
type relocation struct {
	Module string `json:"module"`
	From   string `json:"from,omitempty"` // empty if the module has no replica to replace
	To     string `json:"to,omitempty"`   // empty if the replicas stay

	databaseMove                // zero if the databases stay
	More         []databaseMove `json:"more,omitempty"` // those of further provisions
	Back         bool           `json:"back,omitempty"` // it undoes another, so the databases exist

	// OnlyCreates is set if the request moves nothing, and the databases are created where they are assigned already.
	OnlyCreates bool `json:"onlyCreates,omitempty"`
}

type databaseMove struct {
	Provision   string `json:"provision,omitempty"` // empty in the plans of earlier releases, which mean PostgreSQL
	Database    string `json:"database,omitempty"`
	OldProvider string `json:"oldProvider,omitempty"` // module@node
	Provider    string `json:"provider,omitempty"`
}

func (m relocation) databases() []databaseMove {
	if m.Provider == "" {
		return nil
	}
	m.Provision = cmp.Or(m.Provision, survey.PostgresProvision)
	return append([]databaseMove{m.databaseMove}, m.More...)
}

// databaseFor returns the zero value if a provision's database stays.
func (m relocation) databaseFor(provision string) databaseMove {
	for _, d := range m.databases() {
		if d.Provision == provision {
			return d
		}
	}
	return databaseMove{}
}

func (m *relocation) addDatabase(d databaseMove) {
	if m.Provider == "" {
		m.databaseMove = d
	} else {
		m.More = append(m.More, d)
	}
}

// String describes the relocation for display.
func (m relocation) String() string {
	var moved []string
	if m.To != "" {
		moved = append(moved, m.Module+" to "+m.To)
	}
	for _, d := range m.databases() {
		moved = append(moved, "database "+d.Database+" to "+dbcluster.Argument(d.Provider))
	}
	return "assign " + strings.Join(moved, " and ")
}

// vacated returns the nodes that the replica or a database leaves.
func (m relocation) vacated() []string {
	nodes := []string{m.From}
	for _, d := range m.databases() {
		if _, node, _ := strings.Cut(d.OldProvider, "@"); d.OldProvider != d.Provider && !slices.Contains(nodes, node) {
			nodes = append(nodes, node)
		}
	}
	return without(nodes, []string{""})
}

// planRelocation resolves a request's nodes. origin is the node that a restored replica was on, or "".
func (p *planner) planRelocation(in api.MoveIn, origin string) (m relocation, err error) {
	assigned := p.Assigned[in.Module]
	alreadyThere := slices.Contains(assigned, in.To) && in.From == ""
	switch {
	case in.To == "" || alreadyThere:
	case slices.Contains(assigned, in.To):
		return m, invalid("%s already has a replica on %s", in.Module, in.To)
	case slices.Contains(assigned, cmp.Or(in.From, origin)):
		m.From, m.To = cmp.Or(in.From, origin), in.To
	case in.From != "":
		return m, invalid("%s is not assigned to %s", in.Module, in.From)
	case len(assigned) == 0:
		m.To = in.To
	case len(assigned) == 1:
		m.From, m.To = assigned[0], in.To
	default:
		return m, invalid("%s has replicas on %s; choose one with --from", in.Module, strings.Join(assigned, " and "))
	}
	if m.To != "" {
		if err := p.CheckNodes(m.To); err != nil {
			return m, err
		}
	}
	if in.Provider != "" {
		if m.databaseMove, err = p.planDatabaseMove(in.Module, in.Provider); err != nil {
			return m, err
		}
	}
	if m.To != "" || m.Provider != "" {
		m.Module = in.Module
	}
	return m, nil
}

// warnAboutLostNodes names the unreachable nodes that a plan moves data away from.
func (p *planner) warnAboutLostNodes(plan []step) (warnings []string) {
	for _, s := range plan {
		for _, node := range s.Move.vacated() {
			if slices.Contains(p.Unreachable, node) {
				warnings = append(warnings, describeLostNode(node))
			}
		}
	}
	return warnings
}

func describeLostNode(node string) string {
	return node + " may serve the old data if it is running but cut off; keep it off or out of DNS, or retire it with mesh node forget " + node
}

// relocationStep returns the step for a relocation. It is undone, followed by then, only if there is a place to return
// to. Otherwise a failure leaves the module stopped, because it would start without data.
func (p *planner) relocationStep(c change, modules []string, then ...step) []step {
	m := c.move
	s := step{Action: actionRelocate, Modules: modules, Move: m, Missing: slices.Clone(p.Incomplete[m.Module])}
	for _, t := range c.transfers {
		if kind := survey.DataKind(t.BackupPart); (kind == api.OnlyFiles && m.To != "") || (kind == api.OnlyDatabase && m.Provider != "") {
			s.Missing = append(s.Missing, kind)
		}
		if t.Kind == api.PartVolume {
			s.Volumes = append(s.Volumes, t.Name)
		}
	}
	back, canReturn := relocation{Module: m.Module, From: m.To, To: m.From, Back: true}, m.To == "" || !p.IsLost(m.From)
	for _, d := range m.databases() {
		_, node, _ := strings.Cut(d.OldProvider, "@")
		canReturn = canReturn && d.Provider != d.OldProvider && !p.IsLost(node)
		back.addDatabase(databaseMove{Provision: d.Provision, Database: d.Database, Provider: d.OldProvider})
	}
	if canReturn {
		s.Undo = append([]step{{Action: actionRelocate, Modules: modules, Move: back, Missing: p.Incomplete[m.Module]}}, then...)
	}
	return []step{s}
}

func (s *service) relocate(ctx context.Context, c *extension.Context, tx pgx.Tx, planned step) (err error) {
	m := planned.Move
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return err
	}
	var recreated *moduleversion.Record
	if planned.Recreate != nil {
		if recreated, err = s.recreateRecords(ctx, c, tx, planned); err != nil {
			return err
		}
	}
	if !m.Back { // first, so that the new place is not declared before it has the data
		if err := setMissing(ctx, c, tx, m.Module, planned.Missing); err != nil {
			return err
		}
	}
	for _, d := range m.databases() {
		in := api.DatabaseUseIn{Module: m.Module, Provision: d.Provision, Provider: d.Provider, Name: d.Database, Empty: !m.Back}
		if _, err := secrets.UseDatabase(ctx, c, tx, in); err != nil {
			return err
		}
	}
	if recreated != nil {
		if err := planned.Recreate.assign(ctx, c, tx, recreated, m); err != nil {
			return err
		}
	}
	if m.To != "" {
		if err := capacity.RefusePoolModule(ctx, tx, m.Module, m.From); err != nil {
			return err
		}
		if err := s.moveReplica(ctx, c, tx, m, planned.Volumes...); err != nil {
			return err
		}
	}
	assignments, err := inventory.AssignmentsTo(ctx, tx, m.Module)
	if err != nil {
		return err
	}
	if len(assignments) == 0 {
		return invalid("%s is not assigned to any node; choose one with --to", m.Module)
	}
	if _, _, err := inventory.AddDependencies(ctx, tx, assignments[0].Node); err != nil || !m.Back { // assigns the new provider
		return err
	}
	return setMissing(ctx, c, tx, m.Module, planned.Missing)
}

// markRestored records that the copies which a restore leaves behind may be newer than its backup.
func markRestored(ctx context.Context, tx pgx.Tx, m relocation) error {
	unreachable, err := nodehealth.Unreachable(ctx, tx)
	if err != nil {
		return err
	}
	for _, node := range m.vacated() {
		err = errors.Join(err, moduledata.MarkRestored(ctx, tx, m.Module, node, slices.Contains(unreachable, node)))
	}
	return err
}

// moveReplica moves an assignment with its settings, bindings and pin. volumes names those that move with it.
func (s *service) moveReplica(ctx context.Context, c *extension.Context, tx pgx.Tx, m relocation, volumes ...string) error {
	assignments, err := inventory.AssignmentsTo(ctx, tx, m.Module)
	if err != nil {
		return err
	}
	moved := api.Assignment{Module: m.Module, Origin: inventory.OriginHand}
	var removals []api.UnassignIn
	if i := slices.IndexFunc(assignments, func(a api.Assignment) bool { return a.Node == m.From }); i >= 0 {
		moved, removals = assignments[i], []api.UnassignIn{{Module: m.Module, Node: m.From}}
		if err := moduledata.Vacate(ctx, tx, m.Module, m.From, volumes...); err != nil {
			return err
		}
	}
	if moved.Origin == inventory.OriginPlacer {
		return s.MoveReplica(ctx, tx, m.Module, m.From, m.To)
	}
	moved.Node, moved.Origin, moved.Pool = m.To, inventory.OriginHand, ""
	_, err = inventory.ChangeAssignments(ctx, c, tx, []api.Assignment{moved}, removals)
	return err
}

// rehearseRelocation returns the error that the plan's relocation would have, and changes nothing.
func (s *service) rehearseRelocation(ctx context.Context, c *extension.Context, tx pgx.Tx, plan []step) error {
	i := slices.IndexFunc(plan, func(s step) bool { return s.Action == actionRelocate })
	if i < 0 {
		return nil
	}
	savepoint, err := tx.Begin(ctx)
	if err != nil {
		return err
	}
	err = s.relocate(ctx, c, savepoint, plan[i])
	return cmp.Or(err, savepoint.Rollback(ctx))
}
