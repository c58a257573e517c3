package builds_test

import (
	"context"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func TestBuildUsesRefAndReportsNewerCommit(t *testing.T) {
	m := newMesh(t)
	m.Source("web", "1")
	m.Source("api", "1")
	jobs := make(chan schema.Job, 2)
	m.StartBuilder("n1", func(job schema.Job) *schema.Result {
		jobs <- job
		version := map[string]string{"modules/web": "2", "modules/api": "1"}[job.Path] // web's branch has a newer commit
		return successfulBuildFunc(version)(job)
	})
	for _, build := range m.WaitForBuilds(mustCall(m, api.BuildRequest, api.BuildRequestIn{Behind: true}).Builds) {
		want := api.Build{Module: "web", Commit: hex40("web2"), Noticed: hex40("web1"), Moved: true}
		if build.Module == "api" {
			want = api.Build{Module: "api", Commit: hex40("api1"), Noticed: hex40("api1")}
		}
		if build.Module != want.Module || build.Commit != want.Commit || build.Noticed != want.Noticed || build.Moved != want.Moved {
			t.Errorf("built %+v, want %+v", build, want)
		}
	}
	for range 2 {
		if job := <-jobs; strings.Contains(job.Ref, hex40("web1")) || strings.Contains(job.Ref, hex40("api1")) {
			t.Errorf("job ref = %s, want a branch instead of a commit", job.Ref)
		}
	}
}

func TestBuildsDoNotUseNodeQueue(t *testing.T) {
	m := newMesh(t)
	n, d := m.PushWebToNewNode()
	n.ReportApplied(d)
	m.Source("web", "2")
	admin := m.AdminConn()
	m.StartBuilder("n1", func(job schema.Job) *schema.Result {
		state, err := admin.Inspect(t.Context(), bus.DeclareQueue(n.Name))
		if err != nil || state.Ready != 0 {
			t.Errorf("node queue during a build = %+v, %v; want empty", state, err)
		}
		return successfulBuildFunc("2")(job)
	})
	m.WaitForBuilds(mustCall(m, api.BuildRequest, api.BuildRequestIn{Behind: true}).Builds)
	select {
	case d := <-n.Received:
		t.Errorf("node unexpectedly received generation %d", d.Generation)
	default:
	}
}

func TestResultIsRecordedAfterCallerDisconnects(t *testing.T) {
	m := newMesh(t)
	m.Source("web", "1")
	started, finish := make(chan struct{}), make(chan struct{})
	m.StartBuilder("n1", func(job schema.Job) *schema.Result {
		close(started)
		<-finish
		return successfulBuildFunc("1")(job)
	})
	ctx, cancel := context.WithCancel(t.Context())
	builds := mustCall(m, api.BuildRequest, api.BuildRequestIn{Behind: true}).Builds
	watched := make(chan error, 1)
	go func() {
		_, err := api.BuildWatch.Do(ctx, m, api.BuildWatchIn{IDs: []string{builds[0].ID}})
		watched <- err
	}()
	<-started
	cancel()
	<-watched
	close(finish)
	waitUntil(t, "the result is recorded", func() bool {
		return mustCall(m, api.BuildShow, api.BuildShowIn{ID: builds[0].ID}).Build.State == "built"
	})
}
