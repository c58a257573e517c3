package builder_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/buildertest"
	"github.com/mesh-control/mesh/builder/clone"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// These tests share the broker's build queue, so they do not run in parallel.

// startWorker runs a worker until the test ends, or until stop is called.
func startWorker(t *testing.T, r *testRig, conn *bus.Conn) (stop func()) {
	t.Helper()
	return runWorker(t, &builder.Worker{Builder: r.Builder, Bus: conn})
}

func runWorker(t *testing.T, worker *builder.Worker) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- worker.Run(ctx) }()
	var once sync.Once
	stop = func() {
		once.Do(func() {
			cancel()
			if err := <-done; err != nil {
				t.Errorf("worker: %v", err)
			}
		})
	}
	t.Cleanup(stop)
	return stop
}

func TestResultHasJobIDForEachOutcome(t *testing.T) {
	mesh := buildertest.New(t)
	r := newTestRig(t, "one", registrytest.Start(t))
	startWorker(t, r, mesh.Dial(mesh.BuilderURL("one")))
	repo := testenv.Git(t)
	writeSiteModule(repo, "modules/a", "a")
	repo.Commit("a module")
	url := repo.URL()
	want := map[string]schema.Outcome{"good": schema.OutcomeBuilt, "bad": schema.OutcomeFailed, "local": schema.OutcomeRefused}
	mesh.Order(schema.Job{ID: "good", Repository: url, Path: "modules/a"})
	mesh.Order(schema.Job{ID: "bad", Repository: url, Path: "modules/none"})
	mesh.Order(schema.Job{ID: "local", Repository: repo.Bare, Path: "modules/a"})
	for range 3 {
		result := mesh.Next() // buildertest.Mesh also checks the result's correlation ID
		if result.Outcome != want[result.ID] {
			t.Errorf("build %s: outcome = %s (%+v), want %s", result.ID, result.Outcome, result.Error, want[result.ID])
		}
		delete(want, result.ID)
	}
	if len(want) > 0 {
		t.Errorf("no result for %v", want)
	}
	mesh.Settled()
}

// The builder always publishes build results to the usual broker exchange, even if the job's AMQP ReplyTo
// names a queue.
func TestWorkerIgnoresReplyTo(t *testing.T) {
	mesh := buildertest.New(t)
	if err := bus.Declare(t.Context(), mesh.Controller, bus.NodeTopology("elsewhere")); err != nil {
		t.Fatal(err)
	}
	queue := bus.CommandQueue("elsewhere")
	r := newTestRig(t, "one", registrytest.Start(t))
	startWorker(t, r, mesh.Dial(mesh.BuilderURL("one")))
	err := mesh.Controller.Publish(t.Context(), bus.Message{
		Exchange: bus.Orders, Key: bus.KeyBuildRequest, CorrelationID: "named", ReplyTo: queue,
		Body: []byte(`{"schema": 1, "protocol": 1, "id": "named", "repository": "http://127.0.0.1:1/none.git", "path": ""}`),
	})
	if err != nil {
		t.Fatal(err)
	}
	if result := mesh.Next(); result.ID != "named" { // buildertest.Mesh also checks which exchange the result came from
		t.Errorf("result ID = %s, want named", result.ID)
	}
	mesh.Settled()
	if state, err := mesh.Controller.Inspect(t.Context(), queue); err != nil || state.Ready != 0 {
		t.Errorf("reply queue = %+v, %v; want empty", state, err)
	}
}

func TestWorkerRunsOneBuildAtATime(t *testing.T) {
	mesh := buildertest.New(t)
	r := newTestRig(t, "one", registrytest.Start(t))
	repo := testenv.Git(t)
	const jobs = 5
	for i := range jobs {
		writeSiteModule(repo, fmt.Sprintf("m%d", i), fmt.Sprintf("m%d", i))
	}
	repo.Commit("modules")
	for i := range jobs {
		mesh.Order(schema.Job{ID: fmt.Sprintf("job-%d", i), Repository: repo.URL(), Path: fmt.Sprintf("m%d", i)})
	}
	started := 0
	r.OnPhase = func(p schema.Phase) {
		if p != schema.PhaseBuild {
			return
		}
		// The worker must not prefetch: every job that has not started is still ready in the queue.
		started++
		state, err := mesh.Controller.Inspect(context.Background(), bus.Builds)
		if err != nil || state.Ready != jobs-started {
			t.Errorf("during build %d: queue = %+v, %v; want all remaining jobs ready", started, state, err)
		}
	}
	startWorker(t, r, mesh.Dial(mesh.BuilderURL("one")))
	var results []schema.Result
	for range jobs {
		results = append(results, mesh.Next())
	}
	for i, a := range results {
		if a.Outcome != schema.OutcomeBuilt || !a.Started.Before(a.Ended) {
			t.Errorf("build %s: outcome = %s from %v to %v, want built with a positive duration", a.ID, a.Outcome, a.Started, a.Ended)
		}
		for _, b := range results[:i] {
			if a.Started.Before(b.Ended) && b.Started.Before(a.Ended) {
				t.Errorf("%s and %s overlap", a.ID, b.ID)
			}
		}
	}
	mesh.Settled()
}

func TestRequesterReceivesProgressAndFailure(t *testing.T) {
	mesh := buildertest.New(t)
	r := newTestRig(t, "one", registrytest.Start(t)).withBuildKit()
	repo := testenv.Git(t)
	repo.Write("module.json", `{"name": "x", "artifacts": {"image": {"kind": "image", "dockerfile": "Dockerfile"}}}`)
	repo.Write("Dockerfile", "FROM scratch\nCOPY nowhere-to-be-found /x\n")
	repo.Commit("fails")
	ctx, cancel := context.WithCancel(context.Background())
	replies, err := bus.NewReplies(ctx, mesh.Controller, "asker", nil)
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- replies.Run(ctx) }()
	defer func() { cancel(); <-done }()
	responses, stop, err := replies.Subscribe(ctx, "why")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = stop(context.Background()) }()
	startWorker(t, r, mesh.Dial(mesh.BuilderURL("one")))
	mesh.Order(schema.Job{ID: "why", Repository: repo.URL()})

	phases := map[schema.Phase]bool{}
	var result *schema.Result
	for result == nil {
		d := <-responses
		if d.Key == bus.KeyBuildResult {
			if result, err = schema.ParseResult("result", d.Body); err != nil {
				t.Fatal(err)
			}
			continue
		}
		phases[parsePhaseFromProgress(t, d.Body)] = true
	}
	if result.Outcome != schema.OutcomeFailed || result.Error == nil || result.Error.Reason != builder.ReasonImage {
		t.Fatalf("outcome = %s (%+v), want ImageBuildFailed", result.Outcome, result.Error)
	}
	for _, text := range []string{result.Error.Message, result.Log} {
		if !strings.Contains(text, "nowhere-to-be-found") {
			t.Errorf("%q does not name the missing file", text)
		}
	}
	if result.Error.Remedy == "" {
		t.Error("no remedy")
	}
	for _, phase := range []schema.Phase{schema.PhaseClone, schema.PhaseRead, schema.PhasePlan, schema.PhaseBuild} {
		if !phases[phase] {
			t.Errorf("received no progress for phase %s", phase)
		}
	}
	mesh.Next()
	mesh.Settled()
}

func parsePhaseFromProgress(t *testing.T, body []byte) schema.Phase {
	t.Helper()
	for _, p := range schema.Phases {
		if strings.Contains(string(body), fmt.Sprintf(`"phase":%q`, p)) {
			return p
		}
	}
	t.Errorf("progress without a phase: %s", body)
	return ""
}

func TestWorkerRefusesMalformedJobs(t *testing.T) {
	mesh := buildertest.New(t)
	r := newTestRig(t, "one", registrytest.Start(t))
	startWorker(t, r, mesh.Dial(mesh.BuilderURL("one")))
	repo := testenv.Git(t)
	writeSiteModule(repo, ".", "a")
	repo.Commit("a module")
	for id, body := range map[string]string{
		"no-json":  "{",
		"unknown":  `{"schema": 1, "id": "unknown", "repository": "https://example.org/x", "path": "", "colour": "red"}`,
		"other-id": fmt.Sprintf(`{"schema": 1, "id": "another", "repository": %q, "path": ""}`, repo.URL()),
		"twice":    `{"schema": 1, "id": "twice", "id": "twice", "repository": "https://example.org/x", "path": ""}`,
	} {
		mesh.Send(id, []byte(body))
		result := mesh.Next()
		if result.ID != id || result.Outcome != schema.OutcomeRefused || result.Error.Reason != builder.ReasonMalformedJob {
			t.Errorf("job %s: result %s has outcome %s (%+v), want refused with MalformedJob", id, result.ID, result.Outcome, result.Error)
		}
	}
	mesh.Settled()
}

func TestWorkerTakesOnlyAnUpgradeFromAnotherProtocol(t *testing.T) {
	mesh := buildertest.New(t)
	r := newTestRig(t, "one", registrytest.Start(t))
	startWorker(t, r, mesh.Dial(mesh.BuilderURL("one")))
	repo := testenv.Git(t)
	repo.Write("README", "no module")
	repo.Commit("no module")
	for _, test := range []struct {
		name, module string
		protocol     int
		want         string
	}{
		{"older", "shop", 0, schema.ReasonBuilderOutdated},
		{"newer", "shop", schema.Protocol + 1, schema.ReasonBuilderOutdated},
		{"same", "shop", schema.Protocol, builder.ReasonNoModule},
		{"upgrade", "controller", 0, builder.ReasonNoModule},
	} {
		t.Run(test.name, func(t *testing.T) {
			body, err := json.Marshal(schema.Job{Schema: schema.Version, Protocol: test.protocol, ID: test.name, Repository: repo.URL(), Module: test.module})
			if err != nil {
				t.Fatal(err)
			}
			mesh.Send(test.name, body)
			if got := mesh.Next(); got.Error == nil || got.Error.Reason != test.want || got.Repository != repo.URL() {
				t.Errorf("error = %+v for %s, want %s for %s", got.Error, got.Repository, test.want, repo.URL())
			}
		})
	}
}

func TestJobIsAcknowledgedOnlyAfterResultIsConfirmed(t *testing.T) {
	mesh := buildertest.New(t)
	relay := testenv.StartRelay(t, "127.0.0.1:0", mesh.Host)
	r := newTestRig(t, "one", registrytest.Start(t))
	// Once the builder starts to send its result, drop all traffic from the broker. The result is delivered,
	// but the publisher confirmation is lost.
	r.OnPhase = func(p schema.Phase) {
		if p == schema.PhaseAnnounce {
			relay.DropResponses()
		}
	}
	conn := mesh.Dial(strings.Replace(mesh.BuilderURL("one"), mesh.Host, relay.Address, 1))
	// Open every pooled AMQP channel now, by publishing with many keys. Later the test drops the broker's
	// responses, which makes opening a channel impossible.
	for i := range 256 {
		err := conn.Publish(t.Context(), bus.Message{Exchange: bus.Answers, Key: bus.KeyBuildProgress(fmt.Sprint("warm", i)), Body: []byte("{}")})
		if !errors.Is(err, bus.ErrUnrouted) {
			t.Fatal(err)
		}
	}
	stop := startWorker(t, r, conn)
	repo := testenv.Git(t)
	writeSiteModule(repo, ".", "a")
	repo.Commit("a module")
	mesh.Order(schema.Job{ID: "safe", Repository: repo.URL()})
	if result := mesh.Next(); result.Outcome != schema.OutcomeBuilt {
		t.Fatalf("outcome = %s (%+v), want built", result.Outcome, result.Error)
	}
	// The job is still unacknowledged, so the broker redelivers it when the builder disconnects.
	relay.Cut()
	stop()
	redelivered := make(chan bus.Delivery, 1)
	mesh.Receive(bus.Builds, func(d bus.Delivery) { redelivered <- d })
	select {
	case d := <-redelivered:
		if d.CorrelationID != "safe" || !d.Redelivered {
			t.Errorf("delivery = %+v, want job safe, redelivered", d)
		}
	case <-afterTestTimeout():
		t.Fatal("the job was not redelivered, although its result was never confirmed")
	}
}

func TestResultRedactsCredentials(t *testing.T) {
	mesh := buildertest.New(t)
	r := newTestRig(t, "one", registrytest.Start(t))
	const canary = "canary-3141592653"
	r.Open = func(string, schema.Sealed) ([]byte, error) {
		return []byte(`{"user": "u", "password": "` + canary + `"}`), nil
	}
	startWorker(t, r, mesh.Dial(mesh.BuilderURL("one")))
	sealed := map[string]schema.Sealed{"one": {Recipient: "sha256:" + strings.Repeat("0", 64), Info: "x", Data: []byte("x")}}
	mesh.Order(schema.Job{ID: "a", Repository: "http://token-" + canary + "@127.0.0.1:1/x.git", Credentials: sealed})
	mesh.Order(schema.Job{ID: "b", Repository: "http://127.0.0.1:1/" + canary + ".git", Credentials: sealed})
	// Test two failures: a repository URL with an embedded token is rejected before connecting, and a URL
	// without a token fails to connect.
	for _, reason := range []string{clone.ReasonAddress, clone.ReasonUnreachable} {
		result := mesh.Next()
		if result.Error == nil || result.Error.Reason != reason {
			t.Errorf("outcome = %s (%+v), want reason %s", result.Outcome, result.Error, reason)
		}
		if text := fmt.Sprintf("%+v %+v", result.Error, result.Log); strings.Contains(text, canary) {
			t.Errorf("a credential is in the result: %s", text)
		}
	}
	mesh.Settled()
}

func TestWorkerDoesNotLogRepositoryPassword(t *testing.T) {
	mesh, log := buildertest.New(t), &testenv.Buffer{}
	r := newTestRig(t, "one", registrytest.Start(t))
	runWorker(t, &builder.Worker{Builder: r.Builder, Bus: mesh.Dial(mesh.BuilderURL("one")), Log: slog.New(slog.NewTextHandler(log, nil))})
	const password = "canary-password"
	mesh.Order(schema.Job{ID: "b-1", Repository: strings.Replace(testenv.Git(t).URL(), "://", "://user:"+password+"@", 1)})
	mesh.Next()
	if got := log.String(); !strings.Contains(got, "build started") || strings.Contains(got, password) {
		t.Errorf("want a started build and no password in the log:\n%s", got)
	}
}
