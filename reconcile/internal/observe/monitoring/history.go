package monitoring

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// ring describes a ring buffer of a node in mesh.usage_history, or of a module in mesh.module_history.
type ring struct {
	step   time.Duration
	points int
}

var (
	hourRing = ring{time.Minute, 60}
	dayRing  = ring{15 * time.Minute, 96}
	rings    = map[string]ring{api.RangeHour: hourRing, api.RangeDay: dayRing}
)

// recordInterval is shorter than a minute, because a periodic run starts a little late and would skip some minutes.
const recordInterval = 30 * time.Second

func (r ring) seconds() int { return int(r.step / time.Second) }

func (r ring) span() time.Duration { return r.step * time.Duration(r.points) }

func (r ring) slot(at time.Time) int { return int(at.Unix()/int64(r.seconds())) % r.points }

// recordHistory stores the minute that has just ended for all nodes at once. A second run in the same minute writes nothing.
func recordHistory(ctx context.Context, run *extension.Run, _ string) (string, error) {
	minute := run.Clock.Now().Truncate(time.Minute).Add(-time.Minute)
	return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error {
		nodes, err := readNodes(ctx, tx)
		if err != nil {
			return err
		}
		if recorded, err := recordMinute(ctx, tx, minute, nodes); err != nil || !recorded {
			return err
		}
		return averageMinutes(ctx, tx, minute.Truncate(dayRing.step))
	})
}

func recordMinute(ctx context.Context, tx pgx.Tx, minute time.Time, nodes []nodeSample) (recorded bool, err error) {
	var names []string
	var cpu, memory, disk []*int64
	for _, n := range nodes {
		if cmp.Or(n.used.CPUMinute, n.used.Memory, n.used.Disk) != nil {
			names, cpu, memory, disk = append(names, n.node), append(cpu, n.used.CPUMinute), append(memory, n.used.Memory), append(disk, n.used.Disk)
		}
	}
	if len(names) == 0 {
		return false, nil
	}
	written, err := tx.Exec(ctx, `
INSERT INTO mesh.usage_history (node, step, slot, at, cpu, memory, disk)
SELECT n.node, $1::int, $2::int, $3::timestamptz, n.cpu, n.memory, n.disk
FROM unnest($4::text[], $5::bigint[], $6::bigint[], $7::bigint[]) AS n (node, cpu, memory, disk)
WHERE NOT EXISTS (SELECT FROM mesh.usage_history h WHERE (h.node, h.step, h.slot, h.at) = (n.node, $1, $2, $3))
ON CONFLICT (node, step, slot) DO UPDATE SET at = excluded.at, cpu = excluded.cpu, memory = excluded.memory, disk = excluded.disk`,
		hourRing.seconds(), hourRing.slot(minute), minute, names, cpu, memory, disk)
	if err != nil {
		return false, fmt.Errorf("record the resource use of nodes: %w", err)
	}
	return written.RowsAffected() > 0, nil
}

// averageMinutes updates the day's point that begins at start.
func averageMinutes(ctx context.Context, tx pgx.Tx, start time.Time) error {
	return store.Exec(ctx, tx, "average the resource use of nodes", `
INSERT INTO mesh.usage_history (node, step, slot, at, cpu, memory, disk)
SELECT node, $1::int, $2::int, $3::timestamptz, avg(cpu), avg(memory), avg(disk)
FROM mesh.usage_history WHERE step = $4 AND at >= $3 AND at < $5 GROUP BY node
ON CONFLICT (node, step, slot) DO UPDATE SET at = excluded.at, cpu = excluded.cpu, memory = excluded.memory, disk = excluded.disk`,
		dayRing.seconds(), dayRing.slot(start), start, hourRing.seconds(), start.Add(dayRing.step))
}

func showHistory(ctx context.Context, c *extension.MethodContext, in api.UsageHistoryIn) (api.UsageHistoryOut, error) {
	r, known := rings[cmp.Or(in.Range, api.RangeHour)]
	if !known {
		return api.UsageHistoryOut{}, &api.Error{Code: api.CodeInvalidInput, Message: fmt.Sprintf("unknown range %.40q", in.Range), Remedy: "use hour or day"}
	}
	if in.Node == "" {
		return api.UsageHistoryOut{}, &api.Error{Code: api.CodeInvalidInput, Message: "the field node is required", Remedy: "mesh node ls"}
	}
	nodes, err := readNodes(ctx, c.Tx, in.Node)
	if err != nil {
		return api.UsageHistoryOut{}, err
	}
	out := api.UsageHistoryOut{Node: in.Node, To: c.Clock.Now().Truncate(time.Minute), StepSeconds: r.seconds(), Total: nodes[0].describe().Total}
	out.From = out.To.Add(-r.span())
	rows, err := c.Tx.Query(ctx, `
SELECT at, cpu, memory, disk FROM mesh.usage_history WHERE node = $1 AND step = $2 AND at >= $3 AND at < $4 ORDER BY at`,
		in.Node, out.StepSeconds, out.From, out.To)
	if err != nil {
		return out, fmt.Errorf("read the resource use history of node %s: %w", in.Node, err)
	}
	out.Points, err = pgx.CollectRows(rows, func(row pgx.CollectableRow) (p api.UsagePoint, err error) {
		err = row.Scan(&p.At, &p.Used.CPU, &p.Used.Memory, &p.Used.Disk)
		return p, err
	})
	return out, err
}
