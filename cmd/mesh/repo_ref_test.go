package main

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// commitVersion commits a module whose container has text as VERSION.
func (m *gitMesh) commitVersion(module, text string) {
	m.writeApp(module, module, "", `"VERSION": "`+text+`"`)
	m.repo.Commit(text)
}

func (m *gitMesh) wantVersion(module, want string) {
	m.t.Helper()
	if got := m.container("n1", module).Env["VERSION"]; got != want {
		m.t.Fatalf("%s serves %q, want %q", module, got, want)
	}
}

func (m *gitMesh) awaitVersion(module, want string) {
	m.t.Helper()
	served := func() string { return m.container("n1", module).Env["VERSION"] }
	testenv.Eventually(m.t, testenv.Timeout, module+" serves "+want, func() bool { return served() == want }, served)
}

func TestShortRefKeepsItsKind(t *testing.T) {
	m := newGitMesh(t)
	url := m.repo.URL()
	m.commitVersion("shop", "released")
	m.repo.Run("tag", "--annotate", "--message", "live", "live")
	m.mustRun("repo add "+url+" --ref live", "assign shop --node n1", "deploy shop -y")
	m.commitVersion("shop", "draft")
	m.repo.Run("branch", "live", "main")
	m.mustRun("repo refresh", "repo add "+url+" --ref live", "deploy shop -y", "build "+url+" shop --ref live", "push n1 -y")
	m.wantVersion("shop", "released")

	m.commitVersion("shop", "next")
	m.repo.Run("tag", "--force", "live")
	m.mustRun("deploy shop -y")
	m.wantVersion("shop", "next")

	m.repo.Run("tag", "--delete", "live")
	m.run("repo", "refresh")
	m.mustRun("repo ls").wantStdout("RefNotFound")
	m.run("build", "shop").wantExit(exitFailed)
	m.mustRun("repo add "+url+" --ref refs/heads/live -y", "deploy shop -y")
	m.wantVersion("shop", "draft")
}

func TestAmbiguousRefIsRefusedWhenItIsAdded(t *testing.T) {
	m := newGitMesh(t)
	m.commitVersion("shop", "1")
	m.repo.Run("tag", "live")
	m.repo.Run("branch", "live", "main")
	m.run("repo", "add", m.repo.URL(), "--ref", "live").wantExit(exitFailed).wantStderr("RefAmbiguous", "refs/heads/live or refs/tags/live")
	m.mustRun("repo add " + m.repo.URL() + " --ref refs/tags/live -y").wantStdout("1 module")
	m.run("repo", "add", m.repo.URL(), "--ref", "live", "--env", "qa").wantExit(exitFailed).wantStderr("RefAmbiguous")
}

func TestPatternFollowsTheHighestReleaseAndNeverStepsDownByItself(t *testing.T) {
	m := newGitMesh(t)
	url := m.repo.URL()
	release := func(tag string) {
		m.commitVersion("shop", tag)
		m.repo.Run("tag", tag)
	}
	for _, tag := range []string{"v1.9.0", "v1.10.0", "v1.11.0-rc1", "v2.0.0"} {
		release(tag)
	}
	m.mustRun("repo add "+url+" --ref v1.*", "assign shop --node n1", "deploy shop -y", "repo ls").wantStdout("v1.* (v1.10.0)")
	m.wantVersion("shop", "v1.10.0")
	m.mustRun("repo add "+url+" --ref v* --env next", "assign shop-next --node n1", "deploy shop-next -y")
	m.wantVersion("shop-next", "v2.0.0")

	reconciletest.Do(m.Mesh, api.RepositoryAuto, api.RepositoryAutoIn{URL: url, Mode: api.AutoDeploy})
	release("v1.10.1")
	m.mustRun("repo refresh")
	m.awaitVersion("shop", "v1.10.1")

	// The policy has seen the deleted tag once it has deployed the later one.
	m.repo.Run("tag", "--delete", "v1.10.1")
	m.mustRun("repo refresh")
	release("v2.0.1")
	m.mustRun("repo refresh")
	m.awaitVersion("shop-next", "v2.0.1")
	if state := m.moduleStatus("shop").State; state != "behind" {
		t.Errorf("state of shop = %q, want behind", state)
	}
	m.wantVersion("shop", "v1.10.1")
	const warning = "shop steps down from v1.10.1 to v1.10.0"
	for _, out := range []result{m.mustRun("build shop", "plan"), m.mustRun("deploy shop -y")} {
		if !strings.Contains(out.stdout+out.stderr, warning) {
			t.Errorf("output = %q, want %q", out.stdout+out.stderr, warning)
		}
	}
	m.wantVersion("shop", "v1.10.0")

	release("v1.10.2")
	m.mustRun("repo refresh")
	m.awaitVersion("shop", "v1.10.2")
}

func TestPatternFollowsCalendarTagsAndNamesThoseThatItSkips(t *testing.T) {
	m := newGitMesh(t)
	url := m.repo.URL()
	for _, tag := range []string{"v2026.11.0", "v2026.12.1", "v2027.01.0", "v2027.02.0-rc9", "v2027.02.0-rc10"} {
		m.commitVersion("shop", tag)
		m.repo.Run("tag", tag)
	}
	m.mustRun("repo add "+url+" --ref v*", "assign shop --node n1", "deploy shop -y", "repo show "+url).wantStdout("v* (v2027.01.0)")
	m.wantVersion("shop", "v2027.01.0")
	m.mustRun("repo add "+url+" --ref v*-rc* --env next", "assign shop-next --node n1", "deploy shop-next -y")
	m.wantVersion("shop-next", "v2027.02.0-rc10")

	m.repo.Run("tag", "v2027.03_final")
	m.mustRun("deploy shop -y").wantStderr("skipped: v2027.03_final")
	m.mustRun("repo show " + url).wantStdout("skipped: v2027.03_final")
	m.repo.Run("tag", "v2027.04")
	if shown := m.mustRun("repo refresh").wantStdout("v* (v2027.04)").stdout; strings.Contains(shown, "skipped") {
		t.Errorf("repo refresh = %q, want no note of an older tag", shown)
	}
}

func TestCatalogueSaysThatItDoesNotReadSubmodules(t *testing.T) {
	m := newGitMesh(t)
	commit := func() {
		m.repo.Run("add", "--all")
		m.repo.Run("update-index", "--add", "--cacheinfo", "160000,"+strings.Repeat("1", 40)+",app")
		m.repo.Run("commit", "--quiet", "--message", "Add a submodule")
	}
	commit()
	m.mustRun("repo add " + m.repo.URL()).wantStderr("does not read submodules")
	m.repo.Write("module.json", `{"name": "shop", "compose": {"files": ["app/compose.yaml"]}}`)
	commit()
	m.run("repo", "refresh")
	if got := m.moduleStatus("shop").Error; !strings.Contains(got, "app/compose.yaml is in a submodule") {
		t.Errorf("error = %q, want one about the submodule", got)
	}
}
