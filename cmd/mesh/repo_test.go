package main

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestRepoAddAsksBeforeSwitchingTheRef(t *testing.T) {
	m := newMesh(t)
	m.Pool.Exec(t.Context(), `DELETE FROM catalogue.instances`) // with no catalogue registered, repo add does not wait for a first poll
	watches := func(want string) {
		t.Helper()
		if got := decodeOutput[api.RepositoryListOut](m.run("repo", "ls", "-o", "json")).Repositories[0].Ref; got != want {
			t.Errorf("ref = %q, want %q", got, want)
		}
	}
	m.run("repo", "add", repository, "--ref", "main").wantExit(exitDone)
	m.run("repo", "add", repository, "--ref", "main").wantExit(exitDone)
	m.run("repo", "add", repository, "--ref", "staging").wantExit(exitUsage).wantStderr("from main to staging", "-y")
	m.run("repo", "add", repository).wantExit(exitUsage).wantStderr("from main to the remote's HEAD")
	watches("main")
	m.run("repo", "add", repository, "--ref", "staging", "-y").wantExit(exitDone).wantStderr("from main to staging")
	watches("staging")
}
