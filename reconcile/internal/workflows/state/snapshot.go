package state

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// snapshot is the current state of everything that a mesh.json can configure.
type snapshot struct {
	readAt        time.Time
	repositories  []api.Repository // nil (unknown) if no catalogue has started yet
	ownRepository string           // URL of Mesh's own source
	nodes         []inventory.NodeRow
	assignments   []api.Assignment // includes automatic assignments
	placements    []schema.MeshPlacement
	replicas      map[string]replicaConfigs      // by placement name
	oldest        map[string]schema.MeshOverride // the configuration of each placement's oldest replica
	suspended     []string
	stopped       []string
	counts        []schema.MeshCount
	transient     []string // modules of previews and of removed environments
	environments  []schema.MeshEnvironment
	pools         []schema.MeshPool
	quotas        []schema.MeshQuota
	shares        []schema.MeshShare
	sharedHosts   []schema.MeshSharedHost
	acme          *schema.MeshACME
	domains       []schema.MeshDomain
	defaultDomain string // empty for localhost
}

// lockAssignmentsAndNodes blocks concurrent changes to assignments and labels until the transaction ends.
func lockAssignmentsAndNodes(ctx context.Context, tx pgx.Tx) error {
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return fmt.Errorf("lock assignments: %w", err)
	}
	return store.Exec(ctx, tx, "lock the database rows of all nodes", `SELECT FROM mesh.nodes ORDER BY name FOR NO KEY UPDATE`)
}

func readCurrentMeshConfig(ctx context.Context, c *extension.Context, tx pgx.Tx) (snapshot, error) {
	current := snapshot{readAt: c.Clock.Now(), replicas: map[string]replicaConfigs{}, oldest: map[string]schema.MeshOverride{}}
	var err error
	if current.repositories, err = builds.Repositories(ctx, tx); err != nil {
		return current, err
	}
	// mesh.json cannot hold a snapshot's files, so it does not manage its repository.
	current.repositories = slices.DeleteFunc(current.repositories, func(r api.Repository) bool { return upload.ModuleOf(r.URL) != "" })
	if len(current.repositories) == 0 {
		reader, err := builds.Catalogue(ctx, tx)
		if err != nil {
			return current, err
		}
		if reader.State == api.CatalogueAbsent {
			current.repositories = nil
		}
	}
	if err := current.readOwnRepository(ctx, tx); err != nil {
		return current, err
	}
	if current.nodes, err = inventory.Nodes(ctx, tx); err != nil {
		return current, err
	}
	if current.assignments, err = inventory.Assignments(ctx, tx); err != nil {
		return current, err
	}
	placements, err := c.Capacity.Placements(ctx, tx)
	if err != nil {
		return current, err
	}
	for _, p := range placements {
		entry, configs := toMeshPlacement(p), configsOf(p)
		current.oldest[entry.Name()] = baseOf(entry)
		current.placements, current.replicas[entry.Name()] = append(current.placements, configs.export(entry)), configs
	}
	err = cmp.Or(
		current.readModules(ctx, tx), current.readEnvironments(ctx, tx), current.readPoolsAndQuotas(ctx, tx), current.readIngress(ctx, tx),
		current.readDomains(ctx, tx), current.readCounts(ctx, tx))
	return current, err
}

// toMeshDocument returns the operator-managed part of the snapshot as a mesh.json.
func (s snapshot) toMeshDocument() schema.Mesh {
	s = s.withoutTransient(schema.Mesh{}).withoutInstalled(schema.Mesh{}, controlPlaneModules)
	m := schema.Mesh{
		Schema: schema.Version, Nodes: []schema.MeshNode{},
		Assignments: []schema.MeshAssignment{}, Placements: append([]schema.MeshPlacement{}, s.placements...), Suspended: append([]string{}, s.suspended...),
		Environments: s.environments, Pools: s.configuredPools(), Quotas: s.quotas, Counts: s.counts,
		Shares: s.shares, SharedHosts: s.sharedHosts, Stopped: s.stopped, ACME: s.acme, Domains: s.domains, DefaultDomain: s.defaultDomain,
	}
	if s.repositories != nil {
		m.Repositories = []schema.MeshRepository{}
	}
	for _, r := range s.repositories {
		m.Repositories = append(m.Repositories, toMeshRepository(r))
	}
	for _, n := range s.nodes {
		m.Nodes = append(m.Nodes, schema.MeshNode{Name: n.Name, Labels: n.Labels})
	}
	for _, a := range s.assignments {
		if isManualAssignment(a) {
			m.Assignments = append(m.Assignments, schema.MeshAssignment{Module: a.Module, Node: a.Node, Settings: a.Settings, Bindings: a.Bindings, At: explicitPin(a)})
		}
	}
	return m
}

// isManualAssignment reports whether an operator created the assignment explicitly.
func isManualAssignment(a api.Assignment) bool {
	return a.Origin == inventory.OriginHand && a.Pool == ""
}

// explicitPin returns the manifest digest that an operator pinned, or "". It ignores the temporary pin set by
// a rollback, which ends with the next build.
func explicitPin(a api.Assignment) string {
	if a.RolledBack != "" {
		return ""
	}
	return a.At
}

func isSuspended(r api.Repository) bool { return r.State == catalogue.StateSuspended }
