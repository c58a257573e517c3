package main

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/launch"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// build --behind must find a new commit without waiting for the hourly poll.
func TestBuildBehindRefreshesRepositories(t *testing.T) {
	const token = "canary-token-of-the-hour"
	p := newPipelineFixture(t)
	f := newGitServer(t, p.repo, token)
	p.startCatalogueWith(t.TempDir(), func(c *catalogue.Config) { c.Poll = time.Hour })
	p.startBuilder("n1")

	p.runAndRecordOutput("repo", "add", f.url).wantExit(exitDone).wantStdout("could not be read yet").
		wantStderr("AuthenticationFailed", "mesh repo credential "+f.url)
	p.runAndRecordOutput("repo", "credential", f.url, "--token-file", writeTempFile(t, token+"\n")).wantExit(exitDone)
	p.waitForState(f.url, "ok")
	p.runAndRecordOutput("repo", "add", f.url).wantExit(exitDone).wantStdout("is watched: 1 module at commit ")
	p.runAndRecordOutput("build", "--behind").wantExit(exitDone).wantStdout("built ")
	p.runAndRecordOutput("build", "--behind").wantExit(exitDone).wantStdout("nothing is behind")

	p.commit("second")
	p.runAndRecordOutput("build", "--behind").wantExit(exitDone).wantStdout("built ")
	p.commit("third")
	p.runAndRecordOutput("behind").wantExit(exitDone).wantStdout("source changed")
	p.runAndRecordOutput("repo", "refresh").wantExit(exitDone).wantStdout(f.url, "ok")
	before := p.waitForState(f.url, "ok").LastChecked
	p.runAndRecordOutput("repo", "refresh", f.url).wantExit(exitDone)
	if !p.waitForState(f.url, "ok").LastChecked.After(before) {
		t.Error("LastChecked did not advance after a refresh without changes")
	}
	p.runAndRecordOutput("behind").wantExit(exitDone).wantStdout("source changed")
	p.runAndRecordOutput("repo", "refresh", f.url, f.url+"x").wantExit(exitFailed).wantStderr("repository " + f.url + "x is not watched")
}

// A poll that is already in progress may have listed the refs before the user's push.
func TestPollInProgressDoesNotCompleteARefresh(t *testing.T) {
	p := newPipelineFixture(t)
	var hold atomic.Bool // makes the next poll wait for release
	release := make(chan struct{})
	defer close(release)
	url := p.repo.URLWithMiddleware(func(w http.ResponseWriter, r *http.Request) http.ResponseWriter {
		if strings.HasSuffix(r.URL.Path, "/info/refs") && hold.Swap(false) {
			<-release
		}
		return w
	})
	p.startCatalogueWith(t.TempDir(), func(c *catalogue.Config) { c.Poll = time.Hour })
	p.run("repo", "add", url).wantExit(exitDone)
	before := p.waitForState(url, "ok")
	requestRefresh := func() { reconciletest.Do(p.Mesh, api.RepositoryRefresh, api.RepositoryRef{URL: url}) }
	awaitHeldPoll := func() { reconciletest.Until(t, "a poll starts", func() bool { return !hold.Load() }) }

	hold.Store(true)
	requestRefresh()
	awaitHeldPoll()
	hold.Store(true)
	requestRefresh()
	release <- struct{}{}
	awaitHeldPoll() // the second poll has started, so the first is recorded
	if now := p.waitForState(url, "ok"); !launch.IsPollPending(before, now) {
		t.Errorf("repository after the first poll = %+v, want the second refresh pending", now)
	}
	release <- struct{}{}
	reconciletest.Until(t, "the second refresh is complete", func() bool { return !launch.IsPollPending(before, p.waitForState(url, "ok")) })
}

func TestBehindCommandsPollFirst(t *testing.T) {
	p := newPipelineFixture(t)
	var down atomic.Bool
	url := p.repo.URLWithMiddleware(func(w http.ResponseWriter, _ *http.Request) http.ResponseWriter {
		if down.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return nil
		}
		return w
	})
	p.startCatalogueWith(t.TempDir(), func(c *catalogue.Config) { c.Poll = time.Hour })
	p.startBuilder("n1")
	p.run("repo", "add", url, "--state").wantExit(exitDone)

	p.repo.Write("blog/module.json", `{"name": "blog", "resources": [{"id": "files", "type": "directory", "path": "/srv/blog"}]}`)
	p.repo.Commit("Add a module while another is behind")
	p.run("build", "--behind").wantExit(exitDone).wantStdout("built     site", "built     blog")

	p.repo.Write("blog/module.json", `{"name": "blog", "settings": {"dir": {"type": "string", "default": "blog"}},
		"resources": [{"id": "files", "type": "directory", "path": "/srv/${dir}"}]}`)
	p.repo.Write("mesh.json", `{"schema": 1, "assignments": [{"module": "blog", "node": "n1", "settings": {"dir": "news"}}]}`)
	p.repo.Commit("Add a setting, and use it")
	p.run("apply", "--behind", "-y").wantStderr("no such setting", "build it first: mesh build blog")
	p.run("build", "blog").wantExit(exitDone)
	p.run("apply", "--behind", "-y").wantExit(exitDone).wantStdout("1 added", "mesh.json at commit "+cli.ShortID(p.repo.Run("rev-parse", "HEAD")))

	p.run("module", "suspend", "site").wantExit(exitDone)
	p.commit("Change a suspended module")
	p.run("build", "--behind").wantExit(exitDone).wantStderr("site is skipped")

	down.Store(true)
	for _, command := range []string{"behind", "build --behind"} {
		p.run(strings.Fields(command)...).wantExit(exitDone).wantStderr(url + " is Unreachable, last read")
	}
	p.run("apply", "--behind", "-y").wantExit(exitFailed).wantStderr("cannot read the newest mesh.json", "mesh apply -f mesh.json")
}
