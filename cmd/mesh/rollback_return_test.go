package main

import (
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestReturnToARolledBackBuildRestoresItsConfig(t *testing.T) {
	m := &commitMesh{gitMesh: newGitMesh(t)}
	commit := func(version string) string {
		m.writeApp("shop", "shop", `"settings": {"mode": {"type": "string", "default": "1"}},`, `"VERSION": "`+version+`", "MODE": "${mode}"`)
		return m.repo.Commit("Release " + version)
	}
	want := func(served, mode string) {
		t.Helper()
		m.wantServed(served)
		if got := m.container("n1", "shop").Env["MODE"]; got != mode {
			t.Fatalf("MODE = %q, want %q", got, mode)
		}
	}
	commit("1")
	m.mustRun("repo add "+m.repo.URL(), "config set shop --plain THEME=1", "deploy shop --exclude b,n2 -y")
	second := commit("2")
	m.mustRun("repo refresh", "build shop", "config set shop --plain THEME=2", "deploy shop --set mode=2 -y")

	for _, flags := range []string{"--retry", "--commit " + second, "--no-build --retry"} {
		m.mustRun("rollback shop -y", "deploy shop -y")
		want("shop=1", "1")
		m.mustRun("deploy shop -y " + flags).wantStdout("config THEME: changed")
		want("shop=2", "2")
	}

	// A return that fails leaves nothing pending.
	m.mustRun("rollback shop -y")
	m.failing.Store(new(func(d schema.Declaration) bool { return m.containerIn(d, "shop").Env["VERSION"] == "2" }))
	m.run("deploy", "shop", "--retry", "-y").wantExit(exitPartly)
	m.failing.Store(nil)
	m.mustRun("config set shop --plain OTHER=1 --deploy -y")
	want("shop=1", "1")
	m.mustRun("deploy shop --retry -y")
	want("shop=2", "2")

	// A value that was set since stays.
	m.mustRun("rollback shop -y", "config set shop --plain THEME=new", "deploy shop --retry --set mode=1 -y")
	want("shop=2/new", "1")
}

func TestReturnToARolledBackBuildRestoresItsBuildVariables(t *testing.T) {
	m := &commitMesh{gitMesh: newGitMesh(t)}
	release := func(version string) {
		m.writeApp("shop", "shop", `"build-variables": ["THEME"],`, `"VERSION": "`+version+`"`)
		m.repo.Commit("Release " + version)
		m.mustRun("repo add "+m.repo.URL(), "config set shop --plain THEME="+version, "deploy shop --exclude b,n2 -y")
	}
	release("1")
	release("2")
	m.mustRun("rollback shop -y", "deploy shop --retry -y").wantStderr("building again with the rolled-back values of THEME")
	m.wantServed("shop=2")
	m.mustRun("behind --exit-code")
}
