package appbackup

import (
	"context"
	"slices"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
)

// maxTrialWait is how long a trial can delay backups.
const maxTrialWait = 5 * time.Hour

// busyNodes limits each node to one scheduled upload or trial. The others stay due, so their wait does not count as their duration.
type busyNodes struct {
	taken   map[string]bool
	members []string // of postgres-cluster, any of which may run its steps
}

func readBusyNodes(ctx context.Context, q extension.Queryer, p *planner, now time.Time) (busyNodes, error) {
	active, err := queryRuns(ctx, q, `WHERE ended_at IS NULL AND requested_by = $1 AND (kind <> $2 OR started_at > $3)`,
		scheduleCaller, api.RunTrial, now.Add(-maxTrialWait))
	if err != nil {
		return busyNodes{}, err
	}
	busy := busyNodes{taken: map[string]bool{}, members: p.Assigned[dbcluster.Module]}
	for _, r := range active {
		busy.take(busy.nodesOf(r.Plan))
	}
	return busy, nil
}

// reserve takes the nodes of a new run, and reports whether all were idle.
func (b busyNodes) reserve(plan []step) bool {
	nodes := b.nodesOf(plan)
	if slices.ContainsFunc(nodes, func(node string) bool { return b.taken[node] }) {
		return false
	}
	b.take(nodes)
	return true
}

func (b busyNodes) take(nodes []string) {
	for _, node := range nodes {
		b.taken[node] = true
	}
}

// nodesOf returns the nodes that have yet to finish an upload or trial.
func (b busyNodes) nodesOf(plan []step) (nodes []string) {
	for _, s := range plan {
		isHeavy := s.Action == command.BackupSave.Name || s.Action == command.RestoreTrial.Name
		switch {
		case !isHeavy || !s.isOpen():
		case s.host() == dbcluster.AllMembers:
			nodes = append(nodes, b.members...)
		default:
			nodes = append(nodes, s.host())
		}
	}
	return nodes
}
