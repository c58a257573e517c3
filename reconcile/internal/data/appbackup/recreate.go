package appbackup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduleversion"
	"github.com/mesh-control/mesh/reconcile/internal/network/routing"
)

// recreation makes a relocation first bring back a removed module. The module is stopped and counts as incomplete from the
// same transaction on, so it cannot serve before its data is back. Nothing undoes it.
type recreation struct {
	Backup  string            `json:"backup"`
	Time    time.Time         `json:"time,omitzero"` // of the backup
	By      string            `json:"by"`
	Origins map[string]string `json:"origins"` // see [versionChange.Origins]
}

// planRecreation returns the steps that restore a removed module. p is the caller's own copy.
func (p *planner) planRecreation(ctx context.Context, r *run, in request) ([]step, error) {
	if in.Only != "" {
		return nil, invalid("%s is not deployed, so it is restored as a whole; omit --only", in.Module)
	}
	origins, err := p.chooseOrigins(in)
	if err != nil {
		return nil, err
	}
	if err := p.checkNothingLacking(in); err != nil {
		return nil, err
	}
	c := change{module: in.Module, move: relocation{Module: in.Module}}
	if err := p.recreateDatabases(in, &c); err != nil {
		return nil, err
	}
	nodes := slices.Sorted(maps.Keys(origins))
	for _, node := range nodes {
		for _, part := range in.Source.Parts {
			if survey.IsFile(part) && part.Node == origins[node] {
				c.transfers = append(c.transfers, transfer{part, node})
			}
		}
	}
	p.Assigned = maps.Clone(p.Assigned)
	p.Assigned[in.Module], r.Version.Origins = nodes, origins
	steps, err := p.planChange(ctx, c)
	if err != nil {
		return nil, err
	}
	s := &steps[slices.IndexFunc(steps, func(s step) bool { return s.Action == actionRelocate })]
	s.Recreate = &recreation{Backup: in.Source.ID, Time: in.Source.Time, By: r.By, Origins: origins}
	s.Undo = nil
	s.Version = describeBuild(in.version.Manifest, in.version.Manifests[in.version.Manifest])
	if slices.ContainsFunc(in.Source.Parts, survey.IsFile) {
		s.Missing = append(s.Missing, api.OnlyFiles)
	}
	return steps, nil
}

// chooseOrigins returns the backup's replicas by the nodes that get them. With --from, only that replica returns.
func (p *planner) chooseOrigins(in request) (map[string]string, error) {
	former := slices.Collect(maps.Keys(in.version.Replicas))
	for _, part := range in.Source.Parts {
		if survey.IsFile(part) {
			former = append(former, part.Node)
		}
	}
	slices.Sort(former)
	former = without(slices.Compact(former), []string{""})
	switch {
	case in.From != "" && !slices.Contains(former, in.From):
		return nil, invalid("backup %s has no replica of %s", in.Source.ID, in.From)
	case in.From != "":
		former = []string{in.From}
	case len(former) > 1 && in.To != "":
		return nil, invalid("backup %s has replicas of %s; choose one with --from", in.Source.ID, strings.Join(former, " and "))
	case len(former) == 0 && in.To == "":
		return nil, invalid("%s is not assigned to any node; choose one with --to", in.Module)
	case len(former) == 0:
		former = []string{""}
	}
	isRepeated := len(p.Incomplete[in.Module]) > 0
	if assigned := p.Assigned[in.Module]; isRepeated && len(former) == 1 && len(assigned) == 1 {
		in.To = cmp.Or(in.To, assigned[0]) // where the failed restore was to put it
	}
	origins := map[string]string{}
	for _, origin := range former {
		node := cmp.Or(in.To, origin)
		if err := p.CheckNodes(node); err != nil {
			return nil, &api.Error{Code: api.CodeBlocked, Message: err.Error(), Remedy: "choose another node with --to NODE"}
		}
		origins[node] = origin
	}
	if others := without(p.Assigned[in.Module], slices.Collect(maps.Keys(origins))); len(others) > 0 {
		return nil, invalid("%s is assigned to %s, where it would start without data; pass --to %[2]s, or first run mesh rm %[1]s", in.Module, others[0])
	}
	return origins, nil
}

// checkNothingLacking refuses to start a module from a restore point that has only some of its deleted data.
func (p *planner) checkNothingLacking(in request) error {
	for _, part := range in.version.Data {
		exists := p.HasVolume(in.Module, part.Node, part) || (!survey.IsFile(part) && !p.HasLostDatabase(in.Module, part))
		saved := survey.IndexOfPart(in.Source.Parts, part) >= 0
		if in.Point != nil && !exists && !saved {
			return &api.Error{
				Code: api.CodeBlocked, Message: fmt.Sprintf("restore point %s lacks the deleted %s of %s", in.Source.ID, part, in.Module),
				Remedy: "first restore the point of its removal, or a backup; mesh backup ls " + in.Module + " lists them",
			}
		}
	}
	return nil
}

// recreateDatabases returns each dump to the module's surviving database, or else to a new one on its former server.
func (p *planner) recreateDatabases(in request, c *change) error {
	dumps := p.WithoutAbandoned(in.Module, slices.DeleteFunc(slices.Clone(in.Source.Parts), survey.IsFile))
	if in.Provider != "" {
		move, err := p.planDatabaseMove(in.Module, in.Provider)
		if err != nil {
			return err
		}
		if len(p.WithProvision(dumps, move.Provision)) == 0 {
			return invalid("backup %s has no %s database for %s", in.Source.ID, move.Provision, in.Provider)
		}
		c.move.addDatabase(move)
	}
	for _, dump := range dumps {
		if p.HasLostDatabase(in.Module, dump) && c.move.databaseFor(p.ProvisionOf(dump.Provider, dump.Node)).Provider == "" {
			node := dump.Node
			if p.IsLost(node) {
				node = cmp.Or(in.To, node)
			}
			move, err := p.planDatabaseMove(in.Module, dump.Provider+"@"+node)
			if err != nil {
				return err
			}
			c.move.addDatabase(move)
		}
		t, err := p.databaseDestination(in.Module, dump, dumps, c.move)
		if err != nil {
			return err
		}
		c.transfers = append(c.transfers, t)
	}
	return nil
}

// recreateRecords stores what a removed module needs before it can have a database or a node.
func (s *service) recreateRecords(ctx context.Context, c *extension.Context, tx pgx.Tx, planned step) (*moduleversion.Record, error) {
	record, err := s.requireVersion(ctx, tx, planned.Move.Module, planned.Recreate.Backup)
	if err != nil {
		return nil, err
	}
	if err := storeManifests(ctx, tx, record); err != nil {
		return nil, err
	}
	if err := moduledata.ForgetRemovalsSince(ctx, tx, record.Module, planned.Recreate.Time); err != nil {
		return nil, err
	}
	if err := s.restoreHistory(ctx, c, tx, record); err != nil {
		return nil, err
	}
	if err := inventory.RestoreGrants(ctx, tx, record.Module, record.Grants); err != nil {
		return nil, err
	}
	if record.NumberedRedisURL {
		if err := inventory.KeepNumberedRedisURL(ctx, tx, record.Module); err != nil {
			return nil, err
		}
	}
	for _, rule := range record.PathRules {
		if err := inventory.SetPathRule(ctx, c, tx, record.Module, rule); err != nil {
			return nil, err
		}
	}
	if err := inventory.SetCounts(ctx, c, tx, record.Module, record.Counts); err != nil {
		return nil, err
	}
	if err := routing.ImportProtections(ctx, c, s.Secrets, tx, record); err != nil {
		return nil, err
	}
	return record, inventory.SetShares(ctx, c, tx, record.Module, record.Shares)
}

// assign puts a module on its nodes, through the scheduler where that had chosen them.
func (re *recreation) assign(ctx context.Context, c *extension.Context, tx pgx.Tx, record *moduleversion.Record, move relocation) error {
	existing, err := inventory.AssignmentsTo(ctx, tx, record.Module)
	if err != nil {
		return err
	}
	var byHand []api.Assignment
	placed := make([][]api.Assignment, len(record.Placements))
	for _, node := range slices.Sorted(maps.Keys(re.Origins)) {
		replica := record.ReplicaOn(re.Origins[node])
		a := api.Assignment{Module: record.Module, Node: node, Origin: inventory.OriginHand, Settings: replica.Settings, Bindings: maps.Clone(replica.Bindings)}
		maps.DeleteFunc(a.Bindings, func(provision, _ string) bool { return move.databaseFor(provision).Provider != "" }) // its record decides
		i := slices.IndexFunc(record.Placements, func(p moduleversion.Placement) bool { return slices.Contains(p.Nodes, re.Origins[node]) })
		switch {
		case slices.ContainsFunc(existing, func(other api.Assignment) bool { return other.Node == node }):
		case i >= 0 && len(existing) == 0:
			placed[i] = append(placed[i], a)
		default:
			byHand = append(byHand, a)
		}
	}
	for i, replicas := range placed {
		if err := re.place(ctx, c, tx, record.Placements[i].PlaceIn, replicas); err != nil {
			return err
		}
	}
	_, err = inventory.ChangeAssignments(ctx, c, tx, byHand, nil)
	return err
}

// place has the scheduler choose the replicas' nodes, by excluding all others at first.
func (re *recreation) place(ctx context.Context, c *extension.Context, tx pgx.Tx, in api.PlaceIn, replicas []api.Assignment) error {
	if len(replicas) == 0 {
		return nil
	}
	others, err := inventory.NodeNames(ctx, tx)
	if err != nil {
		return err
	}
	for _, a := range replicas {
		others = without(others, []string{a.Node})
	}
	in.Replicas, in.At, in.Settings, in.Bindings, in.RelocateStateful = new(len(replicas)), "", replicas[0].Settings, replicas[0].Bindings, true
	formerlyExcluded := slices.DeleteFunc(in.Wanted.Exclude, func(node string) bool { return !slices.Contains(others, node) })
	for _, in.Wanted.Exclude = range [][]string{others, formerlyExcluded} {
		out, err := c.Placer.Update(ctx, &extension.MethodContext{Context: c, Tx: tx, Caller: extension.Caller{Name: re.By}}, in)
		if err != nil {
			return err
		}
		for _, reservation := range out.Reservations {
			if reservation.State != api.ReservationBound {
				return &api.Error{
					Code: api.CodeConflict, Message: in.Module + " does not fit on its nodes: " + reservation.Reason, Remedy: "choose another node with --to NODE",
				}
			}
		}
		in.RelocateStateful = false
	}
	return nil
}
