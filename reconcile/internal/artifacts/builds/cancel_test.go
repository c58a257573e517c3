package builds_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// cancelledResult returns the result of a build that was cancelled while running.
func cancelledResult(job schema.Job) *schema.Result {
	r := failedResult(job, "cancelled in phase clone")
	r.Outcome, r.Error.Reason, r.Error.Remedy = schema.OutcomeCancelled, "Cancelled", ""
	return r
}

// startCancellableBuilder starts a fake builder. A build of a module at one of the given repository paths
// blocks until it is cancelled. Other builds finish immediately.
func (m *mesh) startCancellableBuilder(node string, started chan<- string, paths ...string) {
	m.Builder(node, func(work reconciletest.Work) *schema.Result {
		if work.Cancelled() {
			return cancelledResult(work.Job)
		}
		work.Say(schema.PhaseClone, "cloning "+work.Path)
		started <- work.ID
		if slices.Contains(paths, work.Path) {
			waitUntil(m.t, "the build is cancelled", work.Cancelled)
			return cancelledResult(work.Job)
		}
		return successfulBuildFunc("1")(work.Job)
	})
}

func (m *mesh) countCancelBindings() int {
	m.t.Helper()
	var bound int
	if err := m.Pool.QueryRow(m.t.Context(), `SELECT count(*) FROM mesh.builds WHERE cancel_bound`).Scan(&bound); err != nil {
		m.t.Fatal(err)
	}
	return bound
}

func TestCancelRunningBuild(t *testing.T) {
	m := newMesh(t)
	started := make(chan string, 10)
	m.startCancellableBuilder("n1", started, "a")
	build := mustCall(m, api.BuildRequest, api.BuildRequestIn{Repository: repository, Path: "a"}).Builds[0]
	<-started
	waitUntil(t, "the build is running", func() bool {
		return mustCall(m, api.BuildShow, api.BuildShowIn{ID: build.ID}).Build.State == "running"
	})
	if state := mustCall(m, api.BuildCancel, api.BuildCancelIn{ID: build.ID[:10]}).State; state != "cancelling" {
		t.Errorf("state = %q, want cancelling", state)
	}
	ended := m.WaitForBuilds([]api.Build{build})[0]
	if ended.State != "cancelled" || ended.Error == nil || ended.Error.Reason != "Cancelled" ||
		!strings.Contains(ended.Error.Message, "anna") || !strings.Contains(ended.Error.Message, "phase clone") {
		t.Errorf("state = %s, error = %+v; want cancelled by anna in phase clone", ended.State, ended.Error)
	}
	waitUntil(t, "the cancellation binding is removed", func() bool { return m.countCancelBindings() == 0 })
	expectAPIError(m, api.BuildCancel, api.BuildCancelIn{ID: build.ID}, api.CodeConflict, "cancelled")
}

func TestCancelQueuedBuild(t *testing.T) {
	m := newMesh(t)
	build := mustCall(m, api.BuildRequest, api.BuildRequestIn{Repository: repository, Path: "a"}).Builds[0]
	waitUntil(t, "the job is published", func() (published bool) {
		err := m.Pool.QueryRow(t.Context(), `SELECT published_at IS NOT NULL FROM mesh.builds WHERE id = $1`, build.ID).Scan(&published)
		return err == nil && published
	})
	if got := mustCall(m, api.BuildCancel, api.BuildCancelIn{ID: build.ID}); got.State != "cancelled" || got.Ended.IsZero() {
		t.Errorf("build = %+v, want it cancelled and ended", got)
	}
	waitUntil(t, "the cancellation binding exists", func() bool { return m.countCancelBindings() == 1 })
	started := make(chan string, 10)
	m.startCancellableBuilder("n1", started)
	other := mustCall(m, api.BuildRequest, api.BuildRequestIn{Repository: repository, Path: "modules/b"}).Builds
	m.WaitForBuilds(other)
	if first := <-started; first != other[0].ID {
		t.Error("the cancelled build started")
	}
	waitUntil(t, "the cancellation binding is removed", func() bool { return m.countCancelBindings() == 0 })
}

// The broker's message counts lag, so a queue that looks empty may still contain a job that was just cancelled.
func TestSweepKeepsRecentCancellation(t *testing.T) {
	m := newMesh(t)
	received := make(chan struct{}, 10)
	m.Builder("n1", func(reconciletest.Work) *schema.Result { // empties the queue without starting the builds
		received <- struct{}{}
		return nil
	})
	cancelAt := func(path, offset string) string {
		id := mustCall(m, api.BuildRequest, api.BuildRequestIn{Repository: repository, Path: path}).Builds[0].ID
		<-received
		mustCall(m, api.BuildCancel, api.BuildCancelIn{ID: id})
		if _, err := m.Pool.Exec(t.Context(), `UPDATE mesh.builds SET cancelled_at = cancelled_at + $2::interval WHERE id = $1`, id, offset); err != nil {
			t.Fatal(err)
		}
		return id
	}
	acknowledged := func(id string) (yes bool) {
		if err := m.Pool.QueryRow(t.Context(), `SELECT answered_at IS NOT NULL FROM mesh.builds WHERE id = $1`, id).Scan(&yes); err != nil {
			t.Fatal(err)
		}
		return yes
	}
	recent := cancelAt("a", "1 hour") // stays recent on a slow machine
	waitUntil(t, "the cancellation binding exists", func() bool { return m.countCancelBindings() == 1 })
	old := cancelAt("b", "-1 hour")
	waitUntil(t, "the sweep ends the old cancellation", func() bool {
		m.TriggerReconciler("build.sweep", "sweep")
		return acknowledged(old)
	})
	if acknowledged(recent) {
		t.Error("the sweep also ended the recent cancellation")
	}
}

func TestCancelTimesOutWithoutBuilder(t *testing.T) {
	m := newMesh(t)
	started := make(chan struct{})
	m.Builder("n1", func(work reconciletest.Work) *schema.Result {
		work.Say(schema.PhaseClone, "cloning")
		close(started)
		return nil // never send a result
	})
	build := mustCall(m, api.BuildRequest, api.BuildRequestIn{Repository: repository, Path: "a"}).Builds[0]
	<-started
	waitUntil(t, "the build is running", func() bool {
		return mustCall(m, api.BuildShow, api.BuildShowIn{ID: build.ID}).Build.State == "running"
	})
	mustCall(m, api.BuildCancel, api.BuildCancelIn{ID: build.ID})
	waitUntil(t, "the build is cancelled", func() bool {
		for _, sql := range []string{
			`UPDATE mesh.builds SET cancelled_at = cancelled_at - interval '1 hour' WHERE outcome = ''`,
			`UPDATE mesh.work SET due = mesh.mesh_now() WHERE kind = 'build.sweep'`,
		} {
			if _, err := m.Pool.Exec(t.Context(), sql); err != nil {
				t.Fatal(err)
			}
		}
		return mustCall(m, api.BuildShow, api.BuildShowIn{ID: build.ID}).Build.State == "cancelled"
	})
}

func TestQueuedBuildIsJoinedOrSuperseded(t *testing.T) {
	m := newMesh(t)
	m.Source("web", "1")
	in := api.BuildRequestIn{Repository: repository, Path: "modules/web"}
	first := mustCall(m, api.BuildRequest, in).Builds[0]
	again := mustCall(m, api.BuildRequest, in).Builds[0]
	if again.ID != first.ID || !again.Joined || first.Joined {
		t.Errorf("builds = %+v and %+v, want the second to join the first", first, again)
	}
	if behind := mustCall(m, api.BuildRequest, api.BuildRequestIn{Behind: true}).Builds; len(behind) != 1 || behind[0].ID != first.ID {
		t.Errorf("builds for Behind = %+v, want the queued build", behind)
	}
	in.Verify = true
	verify := mustCall(m, api.BuildRequest, in).Builds[0]
	if verify.ID == first.ID {
		t.Error("a Verify request joined a build without Verify")
	}
	old := mustCall(m, api.BuildShow, api.BuildShowIn{ID: first.ID}).Build
	if old.State != "cancelled" || old.Error.Reason != "Superseded" || !strings.Contains(old.Error.Message, verify.ID) {
		t.Errorf("older build: state = %s, error = %+v; want superseded", old.State, old.Error)
	}
}

// A commit that arrives during a build gets a second build. If the second build succeeds while the first is
// still running, the first is cancelled.
func TestRunningBuildIsSupersededByNewerSuccess(t *testing.T) {
	m := newMesh(t)
	m.Source("web", "1")
	slow, started := make(chan string, 10), make(chan string, 10)
	m.startCancellableBuilder("n1", slow, "modules/web")
	first := mustCall(m, api.BuildRequest, api.BuildRequestIn{Behind: true}).Builds[0]
	<-slow
	waitUntil(t, "the build is running", func() bool {
		return mustCall(m, api.BuildShow, api.BuildShowIn{ID: first.ID}).Build.State == "running"
	})
	if joined := mustCall(m, api.BuildRequest, api.BuildRequestIn{Behind: true}).Builds[0]; joined.ID != first.ID {
		t.Errorf("build without a new commit = %+v, want the running build", joined)
	}
	if _, err := m.Pool.Exec(t.Context(), `UPDATE catalogue.sources SET seen_at = clock_timestamp()`); err != nil {
		t.Fatal(err)
	}
	second := mustCall(m, api.BuildRequest, api.BuildRequestIn{Behind: true}).Builds[0]
	if second.ID == first.ID {
		t.Fatal("request after a new commit joined the running build")
	}
	m.startCancellableBuilder("n2", started)
	if ended := m.WaitForBuilds([]api.Build{second})[0]; ended.State != "built" {
		t.Errorf("second build = %+v, want state built", ended)
	}
	old := m.WaitForBuilds([]api.Build{first})[0]
	if old.State != "cancelled" || old.Error.Reason != "Superseded" || !strings.Contains(old.Error.Message, second.ID) {
		t.Errorf("first build: state = %s, error = %+v; want superseded", old.State, old.Error)
	}
}

func TestBuilderAccountCannotCancel(t *testing.T) {
	testenv.UseRabbitMQ(t)
	m := newMesh(t)
	conn := m.Dial("n1", bus.BuilderAccount)
	err := conn.Bind(t.Context(), bus.BuildsCancelled, bus.Binding{Exchange: bus.Answers, Key: bus.KeyBuildCancelled("x")})
	if err == nil {
		t.Error("a builder account could bind the cancellation queue")
	}
}
