package compose

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/schema"
)

// Database records that a provider may store data of a module. The record outlives assignments and nodes.
type Database struct {
	Module, Provision string
	Provider, Node    string
	Name              string
	Shared            bool // it has had shared logins, so a per-node grant cannot reach it
	Chosen            bool // an operator chose it
	Exists            bool // the provider must not create it
	Cordoned          bool // the provider cannot be added to its node
}

// Location returns the database's provider as "module@node".
func (d Database) Location() string { return d.Provider + "@" + d.Node }

// Access specifies the database that a consumer's login is for.
type Access struct {
	Owner    string // the consumer, or the module whose database it shares
	Database string
	Create   string // see [schema.Grant]; empty if the provider accepts only per-node grants
}

// AwaitsDatabase reports whether the module is held back to keep it from getting the wrong database.
func (p Placed) AwaitsDatabase() bool {
	return slices.ContainsFunc(p.Blocked, func(b api.Blocked) bool {
		return b.Reason == DataElsewhere || b.Reason == DatabaseAmbiguous || b.Reason == SharingUnsupported || b.Reason == RepositoryChanged
	})
}

// DatabasesOf returns the module's databases for a provision. It omits those of providers that are
// stateless or serve only their own node, because a consumer is free to leave these.
func (m Mesh) DatabasesOf(module, provision string) []Database {
	var found []Database
	for _, d := range m.Databases[module] {
		if d.Provision == provision && (d.Shared || m.storesDataForMesh(d.Provider, d.Node, provision)) {
			found = append(found, d)
		}
	}
	return found
}

// storesDataForMesh is also true for a provider whose build has dropped the provision, because it still has the data.
func (m Mesh) storesDataForMesh(provider, node, provision string) bool {
	declared, provides := m.findProvision(provider, node, provision)
	return (!provides || declared.Scope == scopeMesh) && len(LocalData(m.On(provider, node).Document)) > 0
}

// SharedGrants returns a provider's grants directory if the provider accepts shared grants, and otherwise "".
func (m Mesh) SharedGrants(provider, node, provision string) string {
	declared, _ := m.findProvision(provider, node, provision)
	if declared.Scope != scopeMesh || !schema.AcceptsSharedGrants(m.On(provider, node).Document.Resources, declared.Grants) {
		return ""
	}
	return declared.Grants
}

// AbsentProviders returns the assignments that return providers to the other nodes on which they store data
// of this node's modules.
func (m Mesh) AbsentProviders(node string) []Assignment {
	m = m.Indexed()
	var absent []Assignment
	for _, a := range m.index.assigned[node] {
		manifest, _ := m.Manifest(a)
		for _, requirement := range manifest.Document.Requires {
			homes := m.dataHomes(a, requirement.Name)
			if requirement.Optional || len(homes) != 1 || homes[0].Node == node || !m.canReturn(homes[0]) {
				continue
			}
			home := homes[0]
			same := func(other Assignment) bool { return other.Module == home.Provider && other.Node == home.Node }
			if !slices.ContainsFunc(m.index.assigned[home.Node], same) && !slices.ContainsFunc(absent, same) {
				absent = append(absent, Assignment{Module: home.Provider, Node: home.Node})
			}
		}
	}
	return absent
}

func (m Mesh) canReturn(d Database) bool {
	_, known := m.index.nodes[d.Node]
	declared, _ := m.findProvision(d.Provider, d.Node, d.Provision)
	return known && !d.Cordoned && declared.Scope == scopeMesh
}

func (m Mesh) databaseOwner(consumer, provision string) string {
	return cmp.Or(m.Shares[consumer][provision], consumer)
}

// dataHomes returns one database for each provider that stores the assignment's data. It returns nil if the
// assignment names its provider.
func (m Mesh) dataHomes(a Assignment, provision string) []Database {
	if a.Bindings[provision] != "" {
		return nil
	}
	all := m.DatabasesOf(m.databaseOwner(a.Module, provision), provision)
	slices.SortStableFunc(all, func(a, b Database) int { return strings.Compare(a.Location(), b.Location()) })
	return slices.CompactFunc(all, func(a, b Database) bool { return a.Location() == b.Location() })
}

// bindRequirement chooses the provider for a requirement, and the database on it. If only the database is in
// doubt, it returns both results, so that the provider still counts as needed.
func (r *resolver) bindRequirement(a Assignment, provision string) (*Binding, *api.Blocked) {
	binding, blocked := r.chooseProviderWithData(a, provision)
	if binding != nil && binding.Grants != "" {
		binding.Access, blocked = r.mesh.chooseDatabase(a, *binding)
	}
	return binding, blocked
}

func (r *resolver) chooseProviderWithData(a Assignment, provision string) (*Binding, *api.Blocked) {
	homes := r.mesh.dataHomes(a, provision)
	switch len(homes) {
	case 0:
		binding, blocked := r.chooseProviderForRequirement(a, provision)
		return r.preferUsedProvider(a, binding), blocked
	case 1:
		home := homes[0]
		if binding, _ := r.resolveExplicitBinding(a, provision, home.Location()); binding != nil {
			return binding, nil
		}
		blocked := &api.Blocked{
			Module: a.Module, Reason: DataElsewhere,
			Message: fmt.Sprintf("its %s data is on %s, which is not available; any other provider would be EMPTY", provision, home.Location()),
			Remedy: fmt.Sprintf("mesh assign %s --node %s; or, to start without the data: mesh database use %s --provider %s@NODE --empty",
				home.Provider, home.Node, home.Module, home.Provider),
		}
		if home.Node == dbcluster.AllMembers {
			blocked.Remedy = clusterElsewhereRemedy(home.Module)
		} else if !slices.ContainsFunc(r.mesh.Nodes, func(n Node) bool { return n.Name == home.Node }) {
			blocked.Remedy = fmt.Sprintf("the mesh has no node %s, so run mesh backup restore %s --provider %s@NODE; "+
				"or, to start without the data: mesh database use %[2]s --provider %[3]s@NODE --empty", home.Node, home.Module, home.Provider)
		}
		return nil, blocked
	}
	return nil, &api.Blocked{
		Module: a.Module, Reason: DatabaseAmbiguous, Message: DescribeDatabases(homes),
		Remedy: fmt.Sprintf("mesh assign %s --node %s --bind %s=MODULE@NODE, or mesh database use %s --provider MODULE@NODE",
			a.Module, a.Node, provision, homes[0].Module),
	}
}

// preferUsedProvider keeps a consumer with the provider that has given it a database, although another one has become the default.
// That provider may store the data on its own node or outside the mesh. chosen may be nil.
func (r *resolver) preferUsedProvider(a Assignment, chosen *Binding) *Binding {
	if chosen == nil || a.Bindings[chosen.Provision] != "" {
		return chosen
	}
	preferred := chosen
	for _, d := range r.mesh.Databases[r.mesh.databaseOwner(a.Module, chosen.Provision)] {
		if d.Provision != chosen.Provision {
			continue
		}
		if d.Provider == chosen.Module {
			return chosen
		}
		if used, _ := r.resolveExplicitBinding(a, d.Provision, d.Location()); used != nil {
			preferred = used
		}
	}
	return preferred
}

// chooseDatabase picks the assignment's database on its provider. It never picks a new shared database for a
// module that has data.
func (m Mesh) chooseDatabase(a Assignment, b Binding) (Access, *api.Blocked) {
	owner := m.databaseOwner(a.Module, b.Provision)
	all := m.DatabasesOf(owner, b.Provision)
	here := slices.DeleteFunc(slices.Clone(all), func(d Database) bool { return d.Location() != b.providerName() })
	perNode := AccountName(a.Module, a.Node, 0)
	block := func(reason, message, remedy string) (Access, *api.Blocked) {
		return Access{}, &api.Blocked{Module: a.Module, Reason: reason, Message: message, Remedy: remedy}
	}
	accepts := m.SharedGrants(b.Module, b.Node, b.Provision) != ""
	switch {
	case !accepts && (owner != a.Module || slices.ContainsFunc(all, func(d Database) bool { return d.Shared })):
		return block(SharingUnsupported,
			fmt.Sprintf("%s does not accept shared grants, so it cannot give access to the database of %s", b.providerName(), owner),
			UpgradeCommands(b.Module, b.Node))
	case !accepts && b.Module == postgresModule && m.wouldSeparate(a, b, all):
		return block(SharingUnsupported,
			fmt.Sprintf("%s is outdated, and would give the replica on %s a separate, EMPTY database", b.providerName(), a.Node),
			UpgradeCommands(b.Module, b.Node))
	case !accepts:
		return Access{Owner: owner, Database: perNode}, nil
	case len(all) == 0:
		return Access{Owner: owner, Database: DatabaseName(owner), Create: schema.CreateFirst}, nil
	case len(here) == 0:
		return block(DataElsewhere,
			fmt.Sprintf("its %s data is on %s; it would get an EMPTY database on %s", b.Provision, all[0].Location(), b.providerName()),
			fmt.Sprintf("remove the binding, or accept that: mesh database use %s --provider %s --empty", owner, dbcluster.Argument(b.providerName())))
	}
	i := slices.IndexFunc(here, func(d Database) bool { return d.Chosen || len(here) == 1 })
	if i < 0 {
		i = slices.IndexFunc(here, func(d Database) bool { return d.Name == perNode })
	}
	if i < 0 {
		return block(DatabaseAmbiguous, DescribeDatabases(here), "choose one for all replicas: mesh database use "+owner+" NAME")
	}
	return here[i].access(), nil
}

// wouldSeparate reports whether a per-node database would be new, and not the only one of a module that has the given ones.
func (m Mesh) wouldSeparate(a Assignment, b Binding, databases []Database) bool {
	if len(databases) > 0 {
		return !slices.ContainsFunc(databases, func(d Database) bool { return d.Name == AccountName(a.Module, a.Node, 0) })
	}
	isOtherReplica := func(other Assignment) bool { return other.Module == a.Module && other.Node != a.Node }
	return m.storesDataForMesh(b.Module, b.Node, b.Provision) && slices.ContainsFunc(m.Assignments, isOtherReplica)
}

func (d Database) access() Access {
	access := Access{Owner: d.Module, Database: d.Name, Create: schema.CreateFirst}
	switch {
	case d.Exists:
		access.Create = schema.CreateNever
	case d.Chosen:
		access.Create = schema.CreateAlways
	}
	return access
}

// DescribeDatabases returns a sentence that lists several databases of one module.
func DescribeDatabases(databases []Database) string {
	names := make([]string, len(databases))
	for i, d := range databases {
		names[i] = d.Name + " on " + d.Location()
	}
	return databases[0].Module + " has several databases: " + strings.Join(names, ", ")
}

// DatabaseName returns the name of a module's new shared database. It is the module's name, followed by an
// underscore if PostgreSQL reserves it.
func DatabaseName(module string) string {
	if slices.Contains([]string{"postgres", "template0", "template1", "public", "none"}, module) {
		return module + "_"
	}
	return module
}

// AccountName returns the user name CONSUMER_NODE_SERIAL. Serial 0 gives CONSUMER_NODE, the user and database
// of a per-node grant. Names of modules and nodes contain no underscore, so the results cannot collide. A
// name over PostgreSQL's limit of 63 bytes is truncated and ends in a hash.
func AccountName(consumer, node string, serial int) string {
	name := consumer + "_" + node
	if serial > 0 {
		name += "_" + strconv.Itoa(serial)
		if consumer == "pg" { // PostgreSQL reserves the prefix "pg_"
			name = "_" + name
		}
	}
	if len(name) <= 63 {
		return name
	}
	sum := sha256.Sum256([]byte(name))
	return name[:46] + "_" + hex.EncodeToString(sum[:8])
}
