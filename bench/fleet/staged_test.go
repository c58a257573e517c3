package fleet_test

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// maxPushMemory is the controller's limit in MiB.
const maxPushMemory = 250

// BenchmarkStagedPush plans and pushes one changed module, and then all. It compares a push that releases each module with the last
// release that sent whole nodes. The targets are for the larger mesh.
func BenchmarkStagedPush(b *testing.B) {
	const baseline = testenv.Version4
	release := filepath.Join(testenv.ReleasedCheckout(b, baseline, "mesh-controller"), "bin", "mesh-controller")
	current := testenv.Program(b, "../../cmd/mesh-controller")
	hosts := newHosts(b)
	var before, after stagedResult
	for _, size := range slices.Compact([]int{100, *fleetSize}) {
		hosts.grow(size)
		before = measureStaged(b, baseline, release, hosts)
		after = measureStaged(b, "this checkout", current, hosts)
	}
	requireAtMost(b, "one-module-time-of-"+baseline, after.one/before.one, 0.5)
	requireAtMost(b, "all-modules-time-of-"+baseline, after.all/before.all, 1.5)
	requireAtMost(b, "MiB", after.peak, maxPushMemory)
	b.ReportMetric(0, "ns/op")
}

type stagedResult struct {
	one, all float64 // seconds
	peak     float64 // MiB
}

func measureStaged(b *testing.B, name, program string, hosts *hosts) (r stagedResult) {
	c := startController(b, program, hosts)
	defer c.stop()
	f := newFleet(c, hosts)
	f.install(hosts)
	var one []float64
	for round := range rounds {
		f.rebuildModules(round+2, 1)
		f.compose()
		one = append(one, f.push(modulesPerNode, 1).Seconds())
	}
	r.one = median(one)
	f.rebuildModules(rounds+2, len(f.nodes))
	f.compose()
	declarations, cpu := f.countDeclarations(), c.cost().Processor
	r.all = f.push(len(f.nodes), modulesPerNode).Seconds()
	r.peak = c.cost().MiB()
	b.Logf("%s, %d nodes: one module in %.2f s; all in %.1f s, with %d declarations and %.1f s of the controller's CPU; %.0f MiB",
		name, len(f.nodes), r.one, r.all, f.countDeclarations()-declarations, (c.cost().Processor - cpu).Seconds(), r.peak)
	return r
}

func (f *fleet) countDeclarations() (count int) {
	must(f.b, f.pool.QueryRow(f.b.Context(), `SELECT count(*) FROM mesh.declarations`).Scan(&count))
	return count
}
