package inventory

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/clusterstatus"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
)

// Cluster lists the members of the module postgres-cluster by node. It is empty if the mesh has none.
type Cluster []api.ClusterMember

// memberReport is a member's assignment with its last report.
type memberReport struct {
	Node      string
	Reachable bool
	Status    []byte
}

// ReadCluster returns the assigned members. The leader's report decides the others' roles, so a standby counts while it streams, even
// if the controller cannot reach it.
func ReadCluster(ctx context.Context, q Queryer) (Cluster, error) {
	rows, err := q.Query(ctx, `
SELECT a.node, coalesce(r.received_at > mesh.mesh_now() - $2::interval, false), r.body->'inventory'->$3::text
FROM mesh.assignments a LEFT JOIN mesh.reports r USING (node)
WHERE a.module = $1 AND EXISTS (SELECT FROM mesh.manifests WHERE module = $4) ORDER BY a.node`,
		dbcluster.Module, api.UnreachableAfter, clusterstatus.InventoryKey, dbcluster.Proxy)
	var reports []memberReport
	if err == nil {
		reports, err = pgx.CollectRows(rows, pgx.RowToStructByPos[memberReport])
	}
	if err != nil {
		return nil, fmt.Errorf("read the members of %s: %w", dbcluster.Module, err)
	}
	cluster, leader, leaderIndex := make(Cluster, len(reports)), clusterstatus.Status{}, -1
	for i, r := range reports {
		var status clusterstatus.Status
		switch {
		case !r.Reachable:
			status.Problem = "its node is unreachable"
		case json.Unmarshal(r.Status, &status) != nil:
			status.Problem = "it is not running, or its host has not reported on it"
		case status.Role == clusterstatus.Leader && status.Timeline >= leader.Timeline:
			leader, leaderIndex = status, i
		}
		cluster[i] = api.ClusterMember{Node: r.Node, Reachable: r.Reachable, Problem: status.Problem}
		if status.Role != clusterstatus.Leader {
			cluster[i].Role = status.Role
		}
	}
	for i, m := range cluster {
		switch at := slices.IndexFunc(leader.Replicas, func(r clusterstatus.Replica) bool { return r.Node == m.Node }); {
		case i == leaderIndex:
			cluster[i].Role = clusterstatus.Leader
		case at >= 0:
			cluster[i].Role, cluster[i].Synchronous, cluster[i].Lag = clusterstatus.Standby, leader.Replicas[at].Synchronous, leader.Replicas[at].Lag
		case leaderIndex >= 0 && m.Role == clusterstatus.Standby:
			cluster[i].Role = ""
		}
	}
	return cluster, nil
}

func hasData(m api.ClusterMember) bool {
	return m.Role == clusterstatus.Leader || m.Role == clusterstatus.Standby
}

// Has reports whether a node is a member.
func (c Cluster) Has(node string) bool {
	return slices.ContainsFunc(c, func(m api.ClusterMember) bool { return m.Node == node })
}

// Contact returns the reachable member that is best suited to run a command, or "". It keeps the preferred one while that works.
func (c Cluster) Contact(preferred string) (node string) {
	best := 0
	for _, m := range c {
		rank := 1
		switch {
		case !m.Reachable:
			continue
		case hasData(m) && m.Node == preferred:
			rank = 5
		case m.Role == clusterstatus.Leader:
			rank = 4
		case hasData(m):
			rank = 3
		case m.Node == preferred:
			rank = 2
		}
		if rank > best {
			best, node = rank, m.Node
		}
	}
	return node
}

// survivesWithout reports whether the members with current data are enough, after a further number of them and a node are lost.
func (c Cluster) survivesWithout(node string, further int) bool {
	working := -further
	for _, m := range c {
		if m.Node != node && hasData(m) {
			working++
		}
	}
	return working >= max(dbcluster.MinMembers-1, len(c)-dbcluster.Spare(len(c)))
}

// Findings reports a cluster that accepts no writes, or would not after the next failure.
func (c Cluster) Findings() []api.Finding {
	if len(c) == 0 || c.survivesWithout("", 1) {
		return nil
	}
	f := api.Finding{
		Check: "databases.cluster", Severity: extension.SeverityWarning, Message: "the next failure would stop the writes to " + dbcluster.Module,
		Fix: "wait for the member, or replace it with mesh node forget NODE; add members with " + dbcluster.DeployCommand,
	}
	if !c.survivesWithout("", 0) {
		f.Severity, f.Message = extension.SeverityError, "too few members of "+dbcluster.Module+" are known to work for it to accept writes"
		f.Fix = "mesh database ls; mesh logs " + dbcluster.Module
	}
	var causes []string
	if len(c) < dbcluster.MinMembers {
		causes = append(causes, "it has fewer than three members")
	}
	for _, m := range c {
		if !hasData(m) {
			causes = append(causes, m.Node+": "+m.Describe())
		}
	}
	f.Message += ": " + strings.Join(causes, "; ")
	return []api.Finding{f}
}

// checkCanLose refuses to forget a member that the cluster cannot do without.
func (c Cluster) checkCanLose(node string) error {
	if !c.Has(node) || c.survivesWithout(node, 0) {
		return nil
	}
	return &api.Error{
		Code: api.CodeConflict, Message: fmt.Sprintf("without %s, too few members of %s would have its data", node, dbcluster.Module),
		Remedy: "nothing was changed; wait until mesh database ls shows that the others work, or pass --relocate-stateful if " + node + " is lost",
	}
}

// replaceMember starts the release that removes a forgotten member from the cluster, and adds the one that the scheduler has chosen.
func replaceMember(ctx context.Context, c *extension.Context, tx pgx.Tx, node string) error {
	if c.Workflows == nil {
		return nil
	}
	_, err := c.Workflows.Start(ctx, tx, api.WorkflowRelease, api.ReleaseWorkflow{
		Module: dbcluster.Module, Kind: api.ReleaseScale, By: "mesh node forget", Reason: "replace the member on " + node,
	})
	return err
}

// forgetNode removes a node from the mesh, unless that would lose data.
func (i *Inventory) forgetNode(ctx context.Context, c *extension.Context, tx pgx.Tx, node string) error {
	if err := checkCanForgetNode(ctx, c, tx, node); err != nil {
		return err
	}
	cluster, err := ReadCluster(ctx, tx)
	if err == nil {
		err = cluster.checkCanLose(node)
	}
	if err == nil {
		err = i.deleteNodeAndBrokerAccounts(ctx, c, tx, node)
	}
	if err != nil || !cluster.Has(node) {
		return err
	}
	return replaceMember(ctx, c, tx, node)
}
