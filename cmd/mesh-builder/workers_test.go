package main

import (
	"bytes"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mesh-control/mesh/builder/buildertest"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

// startBlockedBuild returns once a worker is cloning the module slow from a server that responds only after unblock.
func (l *builderFixture) startBlockedBuild(t testing.TB) (unblock func()) {
	t.Helper()
	cloning, blocked := make(chan struct{}), make(chan struct{})
	reached := sync.OnceFunc(func() { close(cloning) })
	unblock = sync.OnceFunc(func() { close(blocked) })
	url := l.repo.URLWithMiddleware(func(w http.ResponseWriter, _ *http.Request) http.ResponseWriter {
		reached()
		<-blocked
		return w
	})
	t.Cleanup(unblock)
	l.Order(schema.Job{ID: "slow", Repository: url, Path: "slow"})
	select {
	case <-cloning:
	case <-timeout():
		t.Fatal("no worker took the slow build")
	}
	return unblock
}

func (l *builderFixture) wantBuilt(t testing.TB, id string) {
	t.Helper()
	if r := l.Next(); r.ID != id || r.Builder != "n1" || r.Outcome != schema.OutcomeBuilt {
		t.Fatalf("result = %s from %s: %s %+v, want %s built by n1", r.ID, r.Builder, r.Outcome, r.Error, id)
	}
}

func (l *builderFixture) awaitWorkers(t testing.TB, count int) {
	t.Helper()
	testenv.Eventually(t, buildertest.Patience, "all workers consume the build queue", func() bool {
		state, err := l.Controller.Inspect(t.Context(), bus.Builds)
		return err == nil && state.Consumers == count
	})
}

func newSlowAndQuickFixture(t testing.TB) *builderFixture {
	t.Helper()
	l := newBuilderFixture(t)
	l.writeModule("slow")
	l.writeModule("quick")
	l.repo.Commit("two modules")
	return l
}

func TestSecondWorkerBuildsWhileTheFirstIsBlocked(t *testing.T) {
	l := newSlowAndQuickFixture(t)
	l.startWorker(t, "n1", t.TempDir(), "run", "--workers", "2", "--listen-metrics", "127.0.0.1:0")
	unblock := l.startBlockedBuild(t)
	l.Order(schema.Job{ID: "quick", Repository: l.repo.URL(), Path: "quick"})
	l.wantBuilt(t, "quick")
	unblock()
	l.wantBuilt(t, "slow")
}

func TestInvalidNumberOfWorkersIsRefused(t *testing.T) {
	for _, count := range []string{"0", "17"} {
		var out bytes.Buffer
		if code := run(t.Context(), []string{"--workers", count}, &out, &out, nil); code != exitUsage || !strings.Contains(out.String(), "use 1 to 16") {
			t.Errorf("--workers %s: exit code %d and %q, want a usage error with the range", count, code, &out)
		}
	}
}

func TestMemoryLimitIsTheSameForEachWorker(t *testing.T) {
	o := &options{work: t.TempDir(), toolchain: "container"}
	o.limits.Memory = -1
	for worker := range 2 {
		b, err := o.newBuilder(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		if b.Limits.Memory != 0 {
			t.Errorf("memory limit of worker %d = %d, want none", worker, b.Limits.Memory)
		}
	}
}

// BenchmarkQuickBuildBesideSlowOne measures a build on two workers while one of them is blocked, and while both are idle.
func BenchmarkQuickBuildBesideSlowOne(b *testing.B) {
	const target = 1.5
	l := newSlowAndQuickFixture(b)
	l.startWorker(b, "n1", b.TempDir(), "run", "--workers", "2")
	l.awaitWorkers(b, 2)
	quick := func() time.Duration {
		started := time.Now()
		l.Order(schema.Job{ID: "quick", Repository: l.repo.URL(), Path: "quick"})
		l.wantBuilt(b, "quick")
		return time.Since(started)
	}
	quick() // each worker connects to the registry
	quick()
	var alone, beside time.Duration
	for b.Loop() {
		alone += quick()
		unblock := l.startBlockedBuild(b)
		beside += quick()
		unblock()
		l.wantBuilt(b, "slow")
	}
	ratio := beside.Seconds() / alone.Seconds()
	b.ReportMetric(float64(beside)/float64(b.N), "ns/op")
	b.ReportMetric(ratio, "of-alone")
	if ratio > target {
		b.Errorf("beside a slow build, a quick one takes %.2f times as long, want at most %g", ratio, target)
	}
}
