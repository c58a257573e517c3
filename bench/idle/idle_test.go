// Package idle compares what a server uses while nobody deploys with the fourth release.
package idle

import (
	"math"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

const (
	// checkpointInterval is PostgreSQL's. It spreads a checkpoint's writes over one interval, so those of the installation end within two.
	checkpointInterval = 5 * time.Minute
	memorySamples      = 12
)

func BenchmarkIdleServer(b *testing.B) {
	testenv.RequirePrivileges(b)
	baseline := installServer(b, startLab(b, testenv.Version4, testenv.ReleasedCheckout(b, testenv.Version4)))
	current := installServer(b, startLab(b, "current", "../.."))
	time.Sleep(2 * checkpointInterval) // for the installation's writes to end
	compareUsage(b, baseline, current)
	compareFirstBuild(b, baseline, current)
	b.ReportMetric(0, "ns/op")
}

// compareUsage watches both servers at the same time. Memory is the proportional set size; unreclaimable omits the pages of files.
func compareUsage(b *testing.B, baseline, current server) {
	type usage struct{ written, memory, unreclaimable float64 }
	var was, now usage
	servers := map[server]*usage{baseline: &was, current: &now}
	for s, u := range servers {
		u.written = -s.writtenKiB()
	}
	started := time.Now()
	for range memorySamples {
		time.Sleep(checkpointInterval / memorySamples) // the samples span one checkpoint
		for s, u := range servers {
			u.memory += s.memoryMiB("Pss") / memorySamples
			u.unreclaimable += s.memoryMiB("Pss_Anon|Pss_Shmem") / memorySamples
		}
	}
	seconds := time.Since(started).Seconds()
	for s, u := range servers {
		u.written += s.writtenKiB()
	}
	b.Logf("by program: %s\nwas: %s", current.memoryByProgram(), baseline.memoryByProgram())
	report(b, "writes", "KiB/s", now.written/seconds, was.written/seconds, 0.25)
	report(b, "memory", "MiB", now.memory, was.memory, 0.9)
	report(b, "unreclaimable", "MiB", now.unreclaimable, was.unreclaimable, math.Inf(1))
}

// compareFirstBuild allows the first build two seconds more than the baseline's first build, and than the next one.
func compareFirstBuild(b *testing.B, baseline, current server) {
	const allowedSeconds = 2
	if current.runsBuildKit() {
		b.Error("BuildKit runs on the idle server")
	}
	was := baseline.buildSeconds()
	first := current.buildSeconds()
	if !current.runsBuildKit() {
		b.Fatal("the build has not started BuildKit")
	}
	next := current.buildSeconds()
	report(b, "first-build", "s", first, was, (was+allowedSeconds)/was)
	b.Logf("next-build: %.1f s", next)
	b.ReportMetric(next, "next-build-s")
	if first > next+allowedSeconds {
		b.Errorf("the first build takes %.1f s longer than the next, want at most %d s", first-next, allowedSeconds)
	}
}

func report(b *testing.B, name, unit string, got, was, target float64) {
	b.ReportMetric(got, name+"-"+unit)
	b.ReportMetric(was, name+"-"+unit+"-"+testenv.Version4)
	b.ReportMetric(got/was, name+"-of-"+testenv.Version4)
	b.Logf("%s: %.1f %s, was %.1f", name, got, unit, was) // a failed benchmark prints no metrics
	if got/was > target {
		b.Errorf("%s: ratio to %s = %.2f, want at most %.2f", name, testenv.Version4, got/was, target)
	}
}
