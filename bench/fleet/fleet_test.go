// Package fleet_test measures what a push costs the controller of a large mesh, beside the last release.
//
// To see where this checkout spends that time, profile it alone on a few nodes:
//
//	go test ./bench/fleet -run '^$' -bench Fleet -benchtime 1x -nodes 20 -profile /tmp/fleet
//	go tool pprof -top /tmp/fleet/push-50.cpu
//	go tool pprof -top -base /tmp/fleet/push-50.before.allocs /tmp/fleet/push-50.allocs
//	cat /tmp/fleet/push-50.sql
//
// The files are named for the number of modules in the push.
package fleet_test

import (
	"flag"
	"path/filepath"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestMain(m *testing.M) {
	testenv.RunChildIfRequested(map[string]func(...string) error{profiledChild: runProfiledController})
	testenv.Run(m)
}

var (
	fleetSize  = flag.Int("nodes", 1000, "number of nodes in the large comparison, or in the profile")
	profileDir = flag.String("profile", "", "run only this checkout, and write its profiles and slowest SQL statements to this directory")
)

const (
	baseline  = testenv.Version6
	smallSize = 100
	rounds    = 3
)

// BenchmarkFleet pushes new builds beside the last release. Both controllers get the same broker, hosts and client.
func BenchmarkFleet(b *testing.B) {
	if *profileDir != "" {
		profile(b)
		return
	}
	released := testenv.ReleasedCheckout(b, baseline, "mesh-controller")
	c := comparison{
		release: program{name: baseline, path: filepath.Join(released, "bin", "mesh-controller")},
		current: program{name: "this checkout", path: testenv.Program(b, "../../cmd/mesh-controller")},
		hosts:   newHosts(b),
	}
	// Hosts are only ever added, so the small meshes come first.
	b.Run("idle", c.compareIdle)
	b.Run("small", c.compareSmall)
	b.Run("large", c.compareLarge)
}

type comparison struct {
	release, current program
	hosts            *hosts
}

func (c comparison) compareSmall(b *testing.B) {
	measure := func(p program) (all usage, unchecked int) {
		f := startFleet(b, p, c.hosts, smallSize)
		defer f.stop()
		all = f.pushBuilds(f.modules)
		unchecked = f.uncheckedReleases()
		b.Logf("%s, all modules: %v; %d releases not fully checked", p.name, all, unchecked)
		return all, unchecked
	}
	before, _ := measure(c.release)
	after, unchecked := measure(c.current)
	requireAtMost(b, "cpu-of-"+baseline, after.cpu()/before.cpu(), 1)
	requireAtMost(b, "releases-not-checked", float64(unchecked), 0)
	reportCounts(b, "", before, after)
}

func (c comparison) compareLarge(b *testing.B) {
	small := c.measureSmall(b)
	measure := func(p program) (one, all usage, peakMiB float64) {
		f := startFleet(b, p, c.hosts, *fleetSize)
		defer f.stop()
		one = pushOneModule(f)
		all = f.pushBuilds(f.modules)
		peakMiB = f.peakMiB()
		b.Logf("%s, all modules: %v; a peak of %.0f MiB; %d releases not fully checked", p.name, all, peakMiB, f.uncheckedReleases())
		return one, all, peakMiB
	}
	oneBefore, allBefore, peakBefore := measure(c.release)
	one, all, peak := measure(c.current)
	requireAtMost(b, "one-module-time-of-"+baseline, one.seconds/oneBefore.seconds, 1)
	requireAtMost(b, "all-modules-time-of-"+baseline, all.seconds/allBefore.seconds, 0.5)
	requireAtMost(b, "memory-of-"+baseline, peak/peakBefore, 1)
	requireAtMost(b, "one-module-bytes-of-100-nodes", one.bytes/small.bytes, 1.5)
	reportCounts(b, "one-module-", oneBefore, one)
	reportCounts(b, "all-modules-", allBefore, all)
}

func (c comparison) measureSmall(b *testing.B) usage {
	f := startFleet(b, c.current, c.hosts, smallSize)
	defer f.stop()
	return pushOneModule(f)
}

// pushOneModule returns each figure's median, because periodic work falls into some of the pushes.
func pushOneModule(f *fleet) usage {
	var all []usage
	for range rounds {
		all = append(all, f.pushBuilds(1))
	}
	median := func(figure func(usage) float64) float64 {
		var values []float64
		for _, u := range all {
			values = append(values, figure(u))
		}
		slices.Sort(values)
		return values[rounds/2]
	}
	one := usage{
		seconds:       median(func(u usage) float64 { return u.seconds }),
		controllerCPU: median(func(u usage) float64 { return u.controllerCPU }),
		databaseCPU:   median(func(u usage) float64 { return u.databaseCPU }),
		queries:       median(func(u usage) float64 { return u.queries }),
		bytes:         median(func(u usage) float64 { return u.bytes }),
	}
	f.b.Logf("%s, one module on %d nodes: %v", f.program.name, len(f.nodes), one)
	return one
}

func requireAtMost(b *testing.B, name string, value, target float64) {
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(value, name)
	if value > target {
		b.Errorf("%s = %.3g, want at most %g", name, value, target)
	}
}

// reportCounts adds the ratios that depend little on the machine's load.
func reportCounts(b *testing.B, prefix string, before, after usage) {
	b.ReportMetric(after.queries/before.queries, prefix+"queries-of-"+baseline)
	b.ReportMetric(after.bytes/before.bytes, prefix+"bytes-of-"+baseline)
}
