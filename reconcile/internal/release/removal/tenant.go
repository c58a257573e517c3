package removal

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/capacity"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// Share is the part of a module that belongs to one tenant.
type Share struct {
	Module  string
	Preview bool     // its replicas without a tenant count as the tenant's
	Nodes   []string // on which the tenant's replicas run or ran
	Running []string // those whose last declaration has the module
	Data    []Data
	// SharedBecause is empty if the whole module is the tenant's. Otherwise Data has only the files on Nodes.
	SharedBecause string
	Consumers     []string // the modules that are bound to the tenant's replicas, or have a database there
	Sharers       []string // the modules that use its database
	// Unattributed lists the replicas and volumes of a shared module that may be the tenant's, from before owners were recorded.
	Unattributed []string

	contested []string // the nodes whose files also belong to someone else
	plan      *Plan    // of the whole module
}

// Whole reports whether no one else has or needs a part of the module.
func (s *Share) Whole() bool { return s.SharedBecause == "" }

// Shares is all that a tenant has on nodes, by module.
type Shares map[string]*Share

// FindShares returns a tenant's modules, with the previews of those that it does not share.
func FindShares(ctx context.Context, tx pgx.Tx, tenant string) (Shares, error) {
	modules, err := capacity.TenantModules(ctx, tx, tenant)
	if err != nil {
		return nil, err
	}
	if len(modules) == 0 {
		return Shares{}, nil
	}
	mesh, err := inventory.Mesh(ctx, tx)
	if err != nil {
		return nil, err
	}
	mesh = mesh.Indexed()
	shares := Shares{}
	for _, module := range modules {
		if shares[module], err = findShare(ctx, tx, mesh, tenant, module); err != nil {
			return nil, err
		}
	}
	for module, e := range mesh.Environments {
		original := shares[strings.TrimSuffix(module, "-"+e.Name)]
		// A branch can give a new module any name, so the original must come from the same repository.
		if !e.Preview || original == nil || !original.Whole() || original.plan.repository != e.URL {
			continue
		}
		if shares[module], err = findShare(ctx, tx, mesh, tenant, module); err != nil {
			return nil, err
		}
	}
	shares.findUsers(mesh)
	return shares, nil
}

func findShare(ctx context.Context, tx pgx.Tx, mesh compose.Mesh, tenant, module string) (*Share, error) {
	s := &Share{Module: module, Preview: mesh.Environments[module].Preview, plan: newTenantPlan(mesh, module)}
	owners, err := capacity.Owners(ctx, tx, module)
	if err != nil {
		return nil, err
	}
	s.findNodes(owners, tenant)
	if err := s.plan.addData(ctx, tx, mesh); err != nil {
		return nil, err
	}
	if err := s.plan.listRecords(ctx, tx); err != nil {
		return nil, err
	}
	deployed, err := DeployedNodes(ctx, tx, module)
	if err != nil {
		return nil, err
	}
	own, err := inventory.IsOwnModule(ctx, tx, module)
	if err != nil {
		return nil, err
	}
	if own { // its files can hold anyone's data
		s.SharedBecause = "it is part of Mesh"
	} else {
		s.Data = slices.Clone(s.plan.Data)
	}
	if s.Whole() {
		s.Nodes = append(s.Nodes, deployed...)
		for _, d := range s.Data {
			if d.Kind == Volume {
				s.Nodes = append(s.Nodes, d.Node)
			}
		}
	}
	if !s.Whole() && slices.Contains(owners, capacity.Owner{Tenant: tenant}) {
		s.findUnattributed(owners, deployed)
	}
	s.Running = slices.DeleteFunc(deployed, func(node string) bool { return !slices.Contains(s.Nodes, node) })
	s.Nodes = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(s.Nodes))), func(name string) bool {
		return !slices.ContainsFunc(mesh.Nodes, func(n compose.Node) bool { return n.Name == name })
	})
	return s, nil
}

// Owns reports whether the module's replicas of owner are part of a tenant's share.
func (s *Share) Owns(tenant, owner string) bool { return owner == tenant || (owner == "" && s.Preview) }

func (s *Share) findNodes(owners []capacity.Owner, tenant string) {
	var taken []string
	for _, owner := range owners {
		switch {
		case s.Owns(tenant, owner.Tenant):
			s.Nodes = append(s.Nodes, owner.Node)
			continue
		case owner.Tenant == "":
			s.SharedBecause = "it was also deployed without a tenant"
		default:
			s.SharedBecause = "another tenant has deployed it too"
		}
		if s.contested = append(s.contested, owner.Node); owner.Current {
			taken = append(taken, owner.Node)
		}
	}
	s.Nodes = slices.DeleteFunc(s.Nodes, func(node string) bool { return slices.Contains(taken, node) })
}

func (s *Share) findUnattributed(owners []capacity.Owner, deployed []string) {
	add := func(node, item, remedy string) {
		if !slices.ContainsFunc(owners, func(o capacity.Owner) bool { return o.Node == node }) {
			s.Unattributed = append(s.Unattributed, item+", whose tenant is unknown ("+remedy+")")
		}
	}
	for _, node := range deployed {
		add(node, "the replica on "+node, "mesh push "+node)
	}
	for _, d := range s.Data {
		if d.Kind == Volume {
			add(d.Node, d.String(), "mesh volume rm "+s.Module+"/"+d.Name+" --node "+d.Node)
		}
	}
}

// findUsers fills in the consumers and sharers, and takes out of each share the data that others need.
func (all Shares) findUsers(mesh compose.Mesh) {
	consumes := func(consumer, provider, node string) {
		if s := all[provider]; s != nil && consumer != provider && (s.Whole() || slices.Contains(s.Nodes, node)) {
			s.Consumers = append(s.Consumers, consumer)
		}
	}
	for _, owner := range slices.Sorted(maps.Keys(mesh.Databases)) {
		for _, d := range mesh.Databases[owner] {
			consumes(owner, d.Provider, d.Node)
		}
	}
	for _, node := range mesh.Nodes {
		for _, placed := range compose.Resolve(mesh, node.Name).Modules {
			for _, binding := range placed.Bindings {
				consumes(placed.Assignment.Module, binding.Module, binding.Node)
			}
		}
	}
	for _, sharer := range slices.Sorted(maps.Keys(mesh.Shares)) {
		_, exists := mesh.Manifests[sharer]
		for _, owner := range mesh.Shares[sharer] {
			if s := all[owner]; s != nil && exists && sharer != owner {
				s.Sharers = append(s.Sharers, sharer)
			}
		}
	}
	for changed := true; changed; { // a module that stays needs the databases that it uses in turn
		changed = false
		for _, s := range all {
			if outsider := all.firstOutsider(s.Sharers); outsider != "" && s.Whole() {
				s.SharedBecause, changed = outsider+" uses its database", true
			}
		}
	}
	for _, s := range all {
		if !s.Whole() {
			s.Data = slices.DeleteFunc(s.Data, func(d Data) bool {
				return d.Provider != "" || !slices.Contains(s.Nodes, d.Node) || slices.Contains(s.contested, d.Node)
			})
		}
	}
}

// firstOutsider returns one of the modules that is not the tenant's alone, or "".
func (all Shares) firstOutsider(modules []string) string {
	for _, module := range modules {
		if s := all[module]; s == nil || !s.Whole() {
			return module
		}
	}
	return ""
}

// CheckStoppable refuses a provider that a module outside the tenant needs.
func (all Shares) CheckStoppable(s *Share) error {
	if outsider := all.firstOutsider(s.Consumers); outsider != "" {
		return &api.Error{
			Code: api.CodeConflict, Message: s.Module + " is used by " + outsider + ", which is not this tenant's alone",
			Remedy: "give that module another provider",
		}
	}
	return nil
}

// Describe lists what the tenant's deletion removes and keeps.
func (all Shares) Describe(deleteData bool) (removed, kept []string) {
	removed, kept = []string{}, []string{}
	for _, module := range slices.Sorted(maps.Keys(all)) {
		s := all[module]
		add := func(deleted bool, items ...string) {
			for _, item := range items {
				if deleted {
					removed = append(removed, module+": "+item)
				} else {
					kept = append(kept, module+": "+item)
				}
			}
		}
		for _, node := range s.Running {
			add(true, describeReplica(node))
		}
		for _, d := range s.Data {
			add(deleteData, s.plan.describeData(d)...)
		}
		if outsider := all.firstOutsider(s.Consumers); outsider != "" {
			add(false, "all of it, until "+outsider+" has another provider")
		}
		add(false, s.Unattributed...)
		if !s.Whole() {
			add(false, "all else, including databases and restore points, because "+s.SharedBecause)
			continue
		}
		add(deleteData, "its restore points")
		add(deleteData && !s.plan.KeepsRecords(), s.plan.Records...)
		add(false, append(s.plan.describeHostPaths(), s.plan.Source...)...)
	}
	return removed, kept
}

// Leftovers lists the tenant's replicas and data.
func (all Shares) Leftovers() (left []string) {
	for _, module := range slices.Sorted(maps.Keys(all)) {
		for _, node := range all[module].Running {
			left = append(left, module+": the replica on "+node)
		}
		for _, d := range all[module].Data {
			left = append(left, module+": "+d.String())
		}
		for _, item := range all[module].Unattributed {
			left = append(left, module+": "+item)
		}
	}
	return left
}

func newTenantPlan(mesh compose.Mesh, module string) *Plan {
	_, inEnvironment := mesh.Environments[module]
	return &Plan{Module: module, DeleteData: true, NoBackup: true, InEnvironment: inEnvironment}
}

// Plan returns the permanent removal of a module that is [Share.Whole].
func (s *Share) Plan() *Plan { return s.plan }
