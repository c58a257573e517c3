package main

import (
	"testing"
	"time"

	"github.com/mesh-control/mesh/catalogue"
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
	p.runAndRecordOutput("behind").wantExit(exitDone).wantStdout("nothing is behind")
	p.runAndRecordOutput("repo", "refresh").wantExit(exitDone).wantStdout(f.url, "ok")
	before := p.waitForState(f.url, "ok").LastChecked
	p.runAndRecordOutput("repo", "refresh", f.url).wantExit(exitDone)
	if !p.waitForState(f.url, "ok").LastChecked.After(before) {
		t.Error("LastChecked did not advance after a refresh without changes")
	}
	p.runAndRecordOutput("behind").wantExit(exitDone).wantStdout("source changed")
	p.runAndRecordOutput("repo", "refresh", f.url, f.url+"x").wantExit(exitFailed).wantStderr("repository " + f.url + "x is not watched")
}
