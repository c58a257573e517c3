package builder_test

import (
	"context"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/buildertest"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// The broker's acknowledgement timeout is two seconds, and the build blocks until the job is redelivered.
func TestLongRedeliveredJobIsBuiltAndPublishedOnce(t *testing.T) {
	broker := testenv.NewPrivateBroker(t)
	// RabbitMQ reads these settings when an AMQP channel opens, and checks consumer_timeout once per
	// channel_tick_interval.
	broker.Control(t, "eval", "application:set_env(rabbit, consumer_timeout, 2000), application:set_env(rabbit, channel_tick_interval, 500).")
	mesh := buildertest.NewOn(t, broker.BrokerInfo)
	reg := registrytest.Start(t)
	r := newTestRig(t, "one", reg)
	repo := testenv.Git(t)
	writeSiteModule(repo, ".", "slow")
	repo.Commit("a module")

	var builds atomic.Int32
	proceed := make(chan struct{})
	r.OnPhase = func(p schema.Phase) {
		if p == schema.PhaseBuild && builds.Add(1) == 1 {
			<-proceed
		}
	}
	log := slog.New(&logHook{message: "job redelivered; continuing its build", onMatch: sync.OnceFunc(func() { close(proceed) })})
	runWorker(t, &builder.Worker{Builder: r.Builder, Bus: mesh.Dial(mesh.BuilderURL("one")), Log: log})
	// Only the first delivery may time out. Further timeouts would repeat the result or exceed the delivery limit.
	waitForBuilders(t, mesh, 1)
	broker.Control(t, "eval", "application:set_env(rabbit, consumer_timeout, 1800000).")
	mesh.Order(schema.Job{ID: "slow", Repository: repo.URL()})
	result := mesh.Next()
	if result.ID != "slow" || result.Outcome != schema.OutcomeBuilt {
		t.Fatalf("build %s: outcome = %s (%+v), want slow to be built", result.ID, result.Outcome, result.Error)
	}
	mesh.Settled()
	if builds.Load() != 1 {
		t.Errorf("built %d times, want 1", builds.Load())
	}
	manifests, err := filepath.Glob(filepath.Join(reg.Dir, "docker/registry/v2/repositories/modules/slow/_manifests/tags/m-*"))
	if err != nil || len(manifests) != 2 { // the module's manifest and its provenance
		t.Errorf("manifests = %v, %v; want 2", manifests, err)
	}
	// The next result must belong to the next job, not be a duplicate of the first.
	mesh.Order(schema.Job{ID: "next", Repository: repo.URL()})
	if next := mesh.Next(); next.ID != "next" || next.Outcome != schema.OutcomeBuilt {
		t.Errorf("build %s: outcome = %s (%+v), want next to be built", next.ID, next.Outcome, next.Error)
	}
	mesh.Settled()
}

// logHook is a slog.Handler that calls onMatch when message is logged.
type logHook struct {
	message string
	onMatch func()
}

func (l *logHook) Enabled(context.Context, slog.Level) bool { return true }
func (l *logHook) WithAttrs([]slog.Attr) slog.Handler       { return l }
func (l *logHook) WithGroup(string) slog.Handler            { return l }
func (l *logHook) Handle(_ context.Context, r slog.Record) error {
	if r.Message == l.message {
		l.onMatch()
	}
	return nil
}
