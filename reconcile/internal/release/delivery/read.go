package delivery

import (
	"context"
	"encoding/json/v2"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/storedreport"
	"github.com/mesh-control/mesh/schema"
)

// ReadPushed returns a node with its parts and its whole report.
func ReadPushed(ctx context.Context, q inventory.Queryer, node string) (parts.Node, error) {
	all, err := ReadPushedToAll(ctx, q, []string{node})
	if err != nil {
		return parts.Node{}, err
	}
	if !all[node].Exists() {
		return parts.Node{Node: node}, api.NoNode(node)
	}
	return all[node], nil
}

// ReadPushedToAll is like [ReadPushed] for several nodes, with one query. It omits unknown nodes.
func ReadPushedToAll(ctx context.Context, q inventory.Queryer, nodes []string) (map[string]parts.Node, error) {
	return readNodes(ctx, q, nodes, `r.body`, "")
}

// ReadPushedBriefly is like [ReadPushedToAll], but reads only the sections of a report that plans, pushes and releases need.
func ReadPushedBriefly(ctx context.Context, q inventory.Queryer, nodes []string) (map[string]parts.Node, error) {
	return readNodes(ctx, q, nodes, storedreport.BriefSQL, "")
}

// ReadReplicas returns the nodes that were last sent a module, with only that module's parts.
func ReadReplicas(ctx context.Context, q inventory.Queryer, module string) (map[string]parts.Node, error) {
	nodes, err := store.Value[[]string](ctx, q, "list the replicas of "+module,
		`SELECT ARRAY(SELECT node FROM mesh.node_parts WHERE (kind, name) = ('module', $1) AND sent IS NOT NULL)`, module)
	if err != nil {
		return nil, err
	}
	all, err := readNodes(ctx, q, nodes, storedreport.BriefSQL, module)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(all, func(_ string, n parts.Node) bool { return !n.Has(module) })
	return all, nil
}

// readNodes takes an SQL expression for the report. Unless module is "", it reads only the parts with that name.
func readNodes(ctx context.Context, q inventory.Queryer, nodes []string, reportSQL, module string) (map[string]parts.Node, error) {
	if len(nodes) == 0 {
		return map[string]parts.Node{}, nil
	}
	rows, err := store.Rows(ctx, q, pgx.RowToStructByPos[nodeRow], "read the nodes' parts", `
SELECT n.name, coalesce(d.epoch, 0), coalesce(d.generation, 0), coalesce(d.hash, ''), coalesce(s.hash, ''), nullif(s.blocked, '[]'),
  p.wanted, p.sent, p.previous, p.modules, p.generations, `+reportSQL+`,
  coalesce(CASE WHEN s.pushed > 0 THEN s.pushed_hash = ''
    ELSE (r.seen > 0 AND r.epoch < (SELECT max(epoch) FROM mesh.restores)) OR r.body->'inventory' ? '`+recovery.InventoryKey+`' END, false),
  coalesce(x.suspended_by, ''), x.suspended_at, coalesce(x.reason, '')
FROM mesh.nodes n LEFT JOIN mesh.node_state s ON s.node = n.name LEFT JOIN mesh.reports r ON r.node = n.name
LEFT JOIN LATERAL (
  SELECT epoch, generation, hash FROM mesh.declarations WHERE node = n.name ORDER BY epoch DESC, generation DESC LIMIT 1) d ON true
CROSS JOIN LATERAL (
  SELECT array_agg(wanted) FILTER (WHERE wanted IS NOT NULL) AS wanted, array_agg(sent) FILTER (WHERE sent IS NOT NULL) AS sent,
    array_agg(previous) FILTER (WHERE previous IS NOT NULL) AS previous,
    array_agg(name) FILTER (WHERE generation > 0) AS modules, array_agg(generation) FILTER (WHERE generation > 0) AS generations
  FROM mesh.node_parts WHERE node = n.name AND $2 IN ('', name)) p
LEFT JOIN mesh.suspended_nodes x ON x.node = n.name
WHERE n.name = ANY($1)`, nodes, module)
	if err != nil {
		return nil, err
	}
	var digests []string
	for _, r := range rows {
		digests = append(append(append(digests, r.Wanted...), r.Sent...), r.Previous...)
	}
	loaded, err := LoadParts(ctx, q, digests)
	if err != nil {
		return nil, err
	}
	byName := make(map[string]parts.Node, len(rows))
	for _, r := range rows {
		if byName[r.Name], err = r.decode(loaded); err != nil {
			return nil, fmt.Errorf("decode the report of node %s: %w", r.Name, err)
		}
	}
	return byName, nil
}

type nodeRow struct {
	Name                   string
	Epoch, Generation      int64
	Hash, WantedHash       string
	Blocked                []api.Blocked
	Wanted, Sent, Previous []string
	Modules                []string
	Generations            []int64 // of Modules
	Report                 []byte  // decoding it here is several times as fast as scanning into the value
	Restored               bool
	SuspendedBy            string
	SuspendedAt            *time.Time
	SuspendedReason        string
}

func (r nodeRow) decode(loaded map[string]*parts.Part) (parts.Node, error) {
	setOf := func(digests []string) parts.Set {
		all := make([]*parts.Part, len(digests))
		for i, digest := range digests {
			all[i] = loaded[digest]
		}
		return parts.NewSet(r.Name, all...)
	}
	n := parts.Node{
		Set: setOf(r.Sent), Epoch: r.Epoch, Generation: r.Generation, Hash: r.Hash, Previous: setOf(r.Previous),
		Wanted: setOf(r.Wanted), WantedHash: r.WantedHash, Blocked: r.Blocked, Restored: r.Restored,
		Suspended: inventory.FormatRestriction("suspended", r.SuspendedBy, timeOrZero(r.SuspendedAt), r.SuspendedReason),
		ChangedIn: make(map[string]int64, len(r.Modules)),
	}
	for i, module := range r.Modules {
		n.ChangedIn[module] = r.Generations[i]
	}
	var report schema.Report
	if r.Report != nil {
		if err := json.Unmarshal(r.Report, &report); err != nil {
			return n, err
		}
	}
	return n.WithReport(storedreport.WithoutStaleResults(report, r.Epoch, r.Generation, r.Hash)), nil
}

// SentVersions returns a module's last pushed version on each of its nodes.
func SentVersions(ctx context.Context, q inventory.Queryer, module string) (parts.Versions, error) {
	digests, err := store.Value[map[string]string](ctx, q, "list the replicas of "+module,
		`SELECT jsonb_object_agg(node, sent) FROM mesh.node_parts WHERE (kind, name) = ('module', $1) AND sent IS NOT NULL`, module)
	if err != nil {
		return nil, err
	}
	loaded, err := LoadParts(ctx, q, slices.Collect(maps.Values(digests)))
	if err != nil {
		return nil, err
	}
	versions := parts.Versions{}
	for node, digest := range digests {
		if sent := parts.NewSet(node, loaded[digest]); sent.Has(module) {
			versions[node] = sent.Version(module)
		}
	}
	return versions, nil
}

// sentManifestSQL is the digest of the manifest that the row p of mesh.node_parts was sent, or NULL.
const sentManifestSQL = `(SELECT body::json->>'manifest' FROM mesh.parts WHERE digest = p.sent)`

// grantsSQL selects the last pushed grants: the provider's node, and the consumer with its node.
const grantsSQL = `
SELECT node AS holder, split_part(login, '.', 2) AS consumer, split_part(login, '.', 3) AS node
FROM mesh.node_parts, split_part(name, '/grant.', 2) login WHERE kind = 'grant' AND sent IS NOT NULL`

// GrantHolders returns, by consumer, the nodes whose last declaration has one of its grants.
func GrantHolders(ctx context.Context, q extension.Queryer, consumers []string) (holders map[string][]string, _ error) {
	return store.Value[map[string][]string](ctx, q, "list the nodes that hold grants", `
SELECT jsonb_object_agg(consumer, names) FROM (
  SELECT consumer, array_agg(DISTINCT holder) AS names FROM (`+grantsSQL+`) g WHERE consumer = ANY($1) GROUP BY consumer) grouped`,
		consumers)
}

// NodesWithLogins returns the nodes for which a provider has a login of a module. A failed first deploy leaves some.
func NodesWithLogins(ctx context.Context, q extension.Queryer, module string) (nodes []string, _ error) {
	return store.Value[[]string](ctx, q, "list the logins of "+module, `
SELECT ARRAY(SELECT name FROM mesh.nodes WHERE name IN (SELECT node FROM (`+grantsSQL+`) g WHERE consumer = $1) ORDER BY 1)`, module)
}

// NodesWithBlockedModules returns those of the nodes whose composition depends on their last push.
func NodesWithBlockedModules(ctx context.Context, q inventory.Queryer, nodes []string) (blocked []string, err error) {
	if len(nodes) == 0 {
		return nil, nil
	}
	return store.Value[[]string](ctx, q, "list the nodes that hold a module back", `
SELECT ARRAY(SELECT node FROM mesh.node_state JOIN mesh.nodes ON name = node
  WHERE node IN (SELECT unnest($1::text[])) AND (blocked <> '[]' OR protocol < $2))`, nodes, schema.Protocol)
}

// LastPushed returns the last declaration pushed to a node, or nil if there is none.
func LastPushed(ctx context.Context, q inventory.Queryer, node string) (*schema.Declaration, error) {
	return store.Value[*schema.Declaration](ctx, q, "read the last declaration pushed to node "+node,
		`SELECT (SELECT body FROM mesh.declarations WHERE node = $1 ORDER BY epoch DESC, generation DESC LIMIT 1)`, node)
}
