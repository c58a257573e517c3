package monitoring

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// nodeSample holds a node's size and use as it last reported them.
type nodeSample struct {
	node      string
	at        time.Time // zero if the node has never reported
	reachable bool
	total     schema.Capacity
	used      schema.Usage // without workloads and traffic; empty unless the node is reachable
}

// readNodes returns the named nodes, or all if names is empty, sorted by name.
func readNodes(ctx context.Context, q extension.Queryer, names ...string) ([]nodeSample, error) {
	rows, err := q.Query(ctx, `
SELECT n.name, r.received_at, coalesce(r.received_at > mesh.mesh_now() - $2::interval, false),
  r.body->'inventory'->'capacity', CASE jsonb_typeof(used) WHEN 'object' THEN used - '{workloads,traffic}'::text[] END
FROM mesh.nodes n LEFT JOIN mesh.reports r ON r.node = n.name CROSS JOIN jsonb_extract_path(r.body, 'inventory', 'usage') AS used
WHERE coalesce(cardinality($1::text[]), 0) = 0 OR n.name = ANY($1) ORDER BY n.name COLLATE "C"`, names, api.UnreachableAfter)
	if err != nil {
		return nil, fmt.Errorf("read the resource use of nodes: %w", err)
	}
	nodes, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (n nodeSample, err error) {
		var at pgtype.Timestamptz
		var total, used []byte
		err = row.Scan(&n.node, &at, &n.reachable, &total, &used)
		n.at, n.total = at.Time, decodeOrZero[schema.Capacity](total)
		if n.reachable {
			n.used = decodeOrZero[schema.Usage](used)
		}
		return n, err
	})
	if err != nil {
		return nil, fmt.Errorf("read the resource use of nodes: %w", err)
	}
	for _, name := range names {
		if _, found := slices.BinarySearchFunc(nodes, name, func(n nodeSample, name string) int { return cmp.Compare(n.node, name) }); !found {
			return nil, api.NoNode(name)
		}
	}
	return nodes, nil
}

// decodeOrZero decodes a part of a report. Inventories are not validated, and one node's malformed entry must not hide
// the other nodes.
func decodeOrZero[T any](text []byte) (value T) {
	if json.Unmarshal(text, &value) != nil {
		return *new(T)
	}
	return value
}

func (n nodeSample) describe() api.NodeUsage {
	return api.NodeUsage{
		Node: n.node, At: n.at,
		Used:  api.Use{CPU: n.used.CPU, Memory: n.used.Memory, Disk: n.used.Disk},
		Total: api.Use{CPU: nilIfZero(n.total.CPU), Memory: nilIfZero(n.total.Memory), Disk: nilIfZero(n.total.Disk)},
	}
}

func nilIfZero(n int64) *int64 {
	if n == 0 {
		return nil
	}
	return &n
}

func listNodeUsage(ctx context.Context, c *extension.MethodContext, in api.NodeUsageIn) (api.NodeUsageOut, error) {
	nodes, err := readNodes(ctx, c.Tx, in.Nodes...)
	if err != nil {
		return api.NodeUsageOut{}, err
	}
	nodes = slices.DeleteFunc(nodes, func(n nodeSample) bool { return !c.Scope.Node(n.node) })
	out := api.NodeUsageOut{Nodes: make([]api.NodeUsage, len(nodes))}
	for i, n := range nodes {
		out.Nodes[i] = n.describe()
	}
	return out, nil
}

func listWorkloadUsage(ctx context.Context, c *extension.MethodContext, in api.WorkloadUsageIn) (api.WorkloadUsageOut, error) {
	if in.Node != "" {
		if _, err := readNodes(ctx, c.Tx, in.Node); err != nil {
			return api.WorkloadUsageOut{}, err
		}
	}
	workloads, err := readWorkloads(ctx, c.Tx, in)
	if err != nil {
		return api.WorkloadUsageOut{}, err
	}
	workloads = slices.DeleteFunc(workloads, func(w api.WorkloadUsage) bool { return !c.Scope.Module(w.Module) && !c.Scope.Node(w.Node) })
	return api.WorkloadUsageOut{Workloads: workloads}, nil
}

// readWorkloads returns the matching containers and services on reachable nodes, sorted and without duplicates.
func readWorkloads(ctx context.Context, q extension.Queryer, filter api.WorkloadUsageIn) ([]api.WorkloadUsage, error) {
	prefix := ""
	if filter.Module != "" {
		prefix = filter.Module + "/"
	}
	rows, err := q.Query(ctx, `
SELECT node, statuses, body->'inventory'->'usage'->'workloads'
FROM mesh.reports CROSS JOIN jsonb_path_query_array(body,
  '$.resources[*] ? ((@.type == "container" || @.type == "service") && @.id starts with $prefix)', jsonb_build_object('prefix', $1::text)) AS statuses
WHERE $2::text IN ('', node) AND received_at > mesh.mesh_now() - $3::interval AND statuses <> '[]'`, prefix, filter.Node, api.UnreachableAfter)
	if err != nil {
		return nil, fmt.Errorf("read the resource use of workloads: %w", err)
	}
	workloads := []api.WorkloadUsage{}
	var node string
	var statuses, samples []byte
	_, err = pgx.ForEachRow(rows, []any{&node, &statuses, &samples}, func() error {
		byID := decodeOrZero[map[string]schema.WorkloadUsage](samples)
		for _, status := range decodeOrZero[[]schema.ResourceStatus](statuses) {
			workloads = append(workloads, describeWorkload(node, status, byID[status.ID]))
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read the resource use of workloads: %w", err)
	}
	slices.SortFunc(workloads, compareWorkloads)
	return slices.CompactFunc(workloads, func(a, b api.WorkloadUsage) bool { return compareWorkloads(a, b) == 0 }), nil
}

func compareWorkloads(a, b api.WorkloadUsage) int {
	return cmp.Or(cmp.Compare(a.Module, b.Module), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Resource, b.Resource))
}

func describeWorkload(node string, status schema.ResourceStatus, sample schema.WorkloadUsage) api.WorkloadUsage {
	w := api.WorkloadUsage{
		Node: node, Type: status.Type, Phase: status.Phase, Restarts: status.Restarts,
		Used:  api.Use{CPU: sample.CPU, Memory: sample.Memory},
		Limit: api.Use{CPU: nilIfZero(sample.CPULimit), Memory: nilIfZero(sample.MemoryLimit)},
	}
	w.Module, w.Resource, _ = strings.Cut(status.ID, "/")
	return w
}
