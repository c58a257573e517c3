package reconcile_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// fleet is a mesh of many fake hosts that apply every declaration immediately.
type fleet struct {
	*reconciletest.Mesh
	nodes   []string
	mu      sync.Mutex
	applied map[int64]int // number of nodes that applied each generation
}

// newFleet creates size nodes and size modules, and assigns modulesPerNode modules to each node.
func newFleet(b *testing.B, size, modulesPerNode int) *fleet {
	f := &fleet{Mesh: reconciletest.New(b), applied: map[int64]int{}}
	var built []schema.Result
	for i := range size {
		built = append(built, buildResult(newManifest(fmt.Sprintf("m%d", i), "1", nil)))
	}
	f.Hold(built...)
	for i := range size {
		node := f.Machine(fmt.Sprintf("n%d", i))
		f.nodes = append(f.nodes, node.Name)
		f.Transact(func(tx pgx.Tx) error {
			err := inventory.PutNode(b.Context(), tx, node.Keys)
			for j := 0; j < modulesPerNode && err == nil; j++ {
				err = inventory.PutAssignment(b.Context(), tx, api.Assignment{Module: fmt.Sprintf("m%d", (i+j)%size), Node: node.Name, Origin: inventory.OriginHand})
			}
			return err
		})
		node.Connect()
		node.Report(func(*schema.Report) {})
		node.Listen(func(d schema.Declaration) {
			node.Report(func(r *schema.Report) { reconciletest.Applied(r, d) })
			f.mu.Lock()
			defer f.mu.Unlock()
			f.applied[d.Generation]++
		})
	}
	reconciletest.Until(b, "all nodes are composed", func() bool { return f.queryCount("SELECT count(*) FROM mesh.node_state") == size })
	return f
}

func (f *fleet) queryCount(sql string) (n int) {
	f.T.Helper()
	if err := f.Pool.QueryRow(f.T.Context(), sql).Scan(&n); err != nil {
		f.T.Fatal(err)
	}
	return n
}

// pushAll plans and pushes every node, and returns the time until all have reported the generation as
// applied.
func (f *fleet) pushAll(generation int64) time.Duration {
	f.T.Helper()
	start := time.Now()
	plan := reconciletest.Do(f.Mesh, api.DeliveryPlan, api.PlanIn{Behind: true})
	if len(plan.Nodes) != len(f.nodes) {
		f.T.Fatalf("%d nodes are behind, want all", len(plan.Nodes))
	}
	plans, generations := map[string]string{}, map[string]int64{}
	for _, node := range plan.Nodes {
		plans[node.Node], generations[node.Node] = node.Hash, generation
	}
	reconciletest.Do(f.Mesh, api.DeliveryPush, api.PushIn{Plans: plans})
	for {
		watched := reconciletest.Do(f.Mesh, api.DeliveryWatch, api.DeliveryWatchIn{Generations: generations})
		if watched.Done {
			return time.Since(start)
		}
	}
}

// waitComposed waits until no composition is queued and returns the time since start.
func (f *fleet) waitComposed(start time.Time) time.Duration {
	f.T.Helper()
	for f.queryCount("SELECT count(*) FROM mesh.work WHERE kind = 'node.compose'") > 0 {
		time.Sleep(20 * time.Millisecond)
	}
	return time.Since(start)
}

// BenchmarkThousandNodes simulates 1,000 nodes with 50 modules each. It rebuilds every module, then pushes.
// It reports two rates in nodes per second: computing declarations, and pushing and applying them.
func BenchmarkThousandNodes(b *testing.B) {
	const size, modulesPerNode = 1000, 50
	f := newFleet(b, size, modulesPerNode)
	f.waitComposed(time.Now())
	f.pushAll(1) // an unmeasured first push creates the nodes' broker queues
	var composed, pushed time.Duration
	for generation := int64(2); b.Loop(); generation++ {
		var built []schema.Result
		for i := range size {
			built = append(built, buildResult(newManifest(fmt.Sprintf("m%d", i), fmt.Sprint(generation), nil)))
		}
		f.Hold(built...)
		composed += f.waitComposed(time.Now())
		pushed += f.pushAll(generation)
	}
	b.ReportMetric(float64(b.N*size)/composed.Seconds(), "composed/s")
	b.ReportMetric(float64(b.N*size)/pushed.Seconds(), "pushed-and-applied/s")
	b.ReportMetric(0, "ns/op")
}
