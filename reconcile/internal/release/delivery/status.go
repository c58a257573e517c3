package delivery

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/storedreport"
	"github.com/mesh-control/mesh/schema"
)

// nodeStatus holds all recorded delivery state for one node.
type nodeStatus struct {
	statusRow
	suspended string // who suspended the node, when and why; empty if not suspended
	hasReport bool   // if false, report is empty
	report    schema.Report
	received  time.Time
	// node has the report too. [addPendingChanges] adds its parts if it is behind, and sets the next two fields.
	node         parts.Node
	Composed     map[string]string // the wanted manifest of each module
	Reconfigured []string          // see [ObservedNode.Reconfigured]
}

// statusRow holds one node's status as read by [readNodeStatuses]; its field names match the query's columns.
type statusRow struct {
	Name          string
	Address       string
	PublicAddress string
	Remote        bool
	Labels        map[string]string
	Capabilities  []string
	HostOutdated  bool          // see [compose.Node.HostOutdated]
	LacksTunnel   bool          // the node has a private network module but cannot create an encrypted tunnel
	Clones        []api.Machine // set if several machines report as this node

	Hash       string // hash of the composed declaration; empty if never composed
	Blocked    []api.Blocked
	Pins       map[string]api.Pin
	ComposedAt *time.Time

	Pushed         int64 // last pushed generation; 0 if none
	PushedHash     string
	PushedBy       string
	PushedAt       *time.Time
	PushedModules  map[string]string  // the manifest of each module in the last pushed declaration
	PushedSections schema.Declaration // the last pushed declaration without its modules, resources and host.config
	PushedEpoch    int64              // epoch of the generation last pushed

	Report           *schema.Report
	ReceivedAt       *time.Time
	AppliedAt        *time.Time
	ClockOffsetSince *time.Time // since when the reports' timestamps have had the same offset from their arrival

	SuspendedBy     string // empty if not suspended
	SuspendedAt     *time.Time
	SuspendedReason string

	CordonedBy     string // empty if not cordoned
	CordonedAt     *time.Time
	CordonedReason string
}

// timeOrZero converts a nullable timestamp to a time.Time.
func timeOrZero(t *time.Time) time.Time {
	if t == nil {
		return time.Time{}
	}
	return *t
}

// readNodeStatuses returns the status of the named nodes, or of all nodes if names is nil, sorted by name.
func readNodeStatuses(ctx context.Context, q inventory.Queryer, names []string) ([]nodeStatus, error) {
	return queryNodeStatuses(ctx, q, names, nil, nil)
}

// pinsSQL selects the pins of the node n, by module.
const pinsSQL = `coalesce((SELECT jsonb_object_agg(a.module, jsonb_build_object('at', a.pinned, 'newest', m.digest, 'rolledBack', a.rolled_back))
  FROM mesh.assignments a JOIN mesh.manifests m USING (module) WHERE a.node = n.name AND a.pinned IS NOT NULL), '{}')`

// queryNodeStatuses is like readNodeStatuses. Unless modules is nil, it omits the nodes that have none of them.
// It leaves the sections in skipInventory out of each report.
func queryNodeStatuses(ctx context.Context, q inventory.Queryer, names, modules, skipInventory []string) ([]nodeStatus, error) {
	return store.Rows(ctx, q, scanNodeStatus, "read node statuses", `
SELECT n.name, n.address, n.public_address, n.remote, n.labels, n.capabilities, `+inventory.ClonesColumn()+` AS clones,
  coalesce(n.protocol < $6, false) AS host_outdated,
  NOT n.capabilities @> ARRAY[$2::text] AND EXISTS (SELECT FROM mesh.assignments a WHERE a.node = n.name AND a.module = ANY(ARRAY(
    SELECT module FROM mesh.placed_manifests, jsonb_array_elements(document->'provides') p WHERE p->>'name' = $3))) AS lacks_tunnel,
  coalesce(s.hash, '') AS hash,
  coalesce(s.blocked, '[]') AS blocked, s.composed_at,
  `+pinsSQL+` AS pins,
  coalesce(s.pushed, 0) AS pushed, coalesce(s.pushed_hash, '') AS pushed_hash, coalesce(s.pushed_by, '') AS pushed_by, s.pushed_at,
  coalesce(t.modules, '{}') AS pushed_modules, coalesce(t.epoch, 0) AS pushed_epoch,
  coalesce((t.body - '{modules,resources}'::text[]) #- '{host,config}', '{}') AS pushed_sections,
  coalesce(jsonb_set(r.body, '{inventory}', nullif(r.body->'inventory', 'null') - $5::text[]), r.body) AS report,
  r.received_at, r.applied_at, r.clock_offset_since,
  coalesce(x.suspended_by, '') AS suspended_by, x.suspended_at, coalesce(x.reason, '') AS suspended_reason,
  coalesce(c.cordoned_by, '') AS cordoned_by, c.cordoned_at, coalesce(c.reason, '') AS cordoned_reason
FROM mesh.nodes n LEFT JOIN mesh.node_state s ON s.node = n.name LEFT JOIN mesh.reports r ON r.node = n.name
LEFT JOIN LATERAL (SELECT d.epoch, d.body, d.body->'modules' AS modules FROM mesh.declarations d
  WHERE d.node = n.name ORDER BY d.epoch DESC, d.generation DESC LIMIT 1) t ON true
LEFT JOIN mesh.suspended_nodes x ON x.node = n.name LEFT JOIN mesh.cordoned_nodes c ON c.node = n.name
WHERE ($1::text[] IS NULL OR n.name = ANY($1)) AND ($4::text[] IS NULL OR n.name IN (SELECT node FROM mesh.assignments WHERE module = ANY($4))
  OR t.modules ?| $4 OR r.applied <> s.pushed AND (r.body->'inventory'->'releases' ?| $4
    OR n.name IN (SELECT node FROM mesh.node_parts WHERE kind = 'module' AND name = ANY($4) AND previous IS NOT NULL)))
ORDER BY n.name`, names, schema.CapabilityTunnel, compose.PrivateNetwork, modules, skipInventory, schema.Protocol)
}

func scanNodeStatus(row pgx.CollectableRow) (nodeStatus, error) {
	r, err := pgx.RowToStructByName[statusRow](row)
	return r.toStatus(), err
}

func (r statusRow) toStatus() nodeStatus {
	f := nodeStatus{statusRow: r, suspended: inventory.FormatRestriction("suspended", r.SuspendedBy, timeOrZero(r.SuspendedAt), r.SuspendedReason)}
	if r.Report != nil {
		f.hasReport, f.report, f.received = true, storedreport.WithoutStaleResults(*r.Report, r.PushedEpoch, r.Pushed, r.PushedHash), timeOrZero(r.ReceivedAt)
	}
	f.node = parts.Node{Node: r.Name, Epoch: r.PushedEpoch, Generation: r.Pushed}.WithReport(f.report)
	f.Composed = r.PushedModules
	return f
}

// Behind lists the nodes that have not applied their latest desired state, with the reasons for each.
func (d *Delivery) Behind(ctx context.Context, q inventory.Queryer) ([]api.BehindNode, error) {
	all, err := readNodeStatuses(ctx, q, nil)
	if err != nil {
		return nil, err
	}
	if err := addPendingChanges(ctx, q, all); err != nil {
		return nil, err
	}
	out := []api.BehindNode{}
	for _, f := range all {
		if reasons := f.behindReasons(); len(reasons) > 0 {
			if f.suspended != "" {
				reasons = append(reasons, api.Reason{Code: Suspended, Message: f.suspended})
			}
			out = append(out, api.BehindNode{Node: f.Name, Reasons: reasons, Modules: f.behindModules()})
		}
	}
	return out, nil
}

// readNodeDetails reports a node that the caller may not read as not found, so that the CLI goes on to look for a
// module of that name.
func (d *Delivery) readNodeDetails(ctx context.Context, c *extension.MethodContext, in api.NodeRef) (api.NodeShowOut, error) {
	node := in.Node
	all, err := Observe(ctx, c.Store, NodeFilter{Names: []string{node}, Scope: c.Scope}, c.Clock.Now())
	if err != nil {
		return api.NodeShowOut{}, err
	}
	if len(all) == 0 {
		return api.NodeShowOut{}, api.NoNode(node)
	}
	nodes, err := withHostReleases(ctx, c.Store, all)
	if err != nil {
		return api.NodeShowOut{}, err
	}
	out := api.NodeShowOut{Node: nodes[0], Resources: all[0].Report.Resources, Agent: all[0].Report.Agent}
	for i, reason := range out.Node.Reasons {
		if (reason.Code == Silent || reason.Code == NeverHeard) && c.Scope.Node(node) {
			out.Node.Reasons[i].Message += d.describeHostBrokerConnection(ctx, node)
		}
	}
	faults := all[0].Report.Faults()
	for _, resource := range out.Resources {
		if fault, found := faults[resource.ID]; found {
			out.Faults = append(out.Faults, api.ResourceFault{Module: schema.ModuleOf(resource.ID), Resource: resource.ID, Fault: fault})
		}
	}
	if out.Resources == nil {
		out.Resources = []schema.ResourceStatus{}
	}
	return out, nil
}

// describeHostBrokerConnection helps to explain why a node is not reporting. It returns text to append to the
// node's status, such as "; it is not connected to the broker", or "" if the broker cannot be queried.
func (d *Delivery) describeHostBrokerConnection(ctx context.Context, node string) string {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	if _, err := d.config.Admin.Account(ctx, bus.NodeName(node)); errors.Is(err, bus.ErrNotFound) {
		return "; the broker has no account for it: mesh doctor"
	}
	connections, err := d.config.Admin.ListConnections(ctx)
	if err != nil {
		return ""
	}
	for _, connection := range connections {
		if connection.User == bus.NodeName(node) {
			return "; it is connected to the broker from " + connection.Peer
		}
	}
	return "; it is not connected to the broker: run mesh-host status on the machine for details"
}
