package main

import (
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// The module api is built on lib, and lib on sdk. Each adds a word to the file /patch-level.
func TestLongModulesFollowTheirBases(t *testing.T) {
	f := newTagsFixture(t, time.Hour)
	buildKit := testenv.BuildKit(t)
	f.configureBuilder = func(b *builder.Builder) { b.BuildKit = buildKit }
	f.push("base:stable", "")
	bases := map[string]string{"api": "registry.mesh/modules/lib/image", "lib": "registry.mesh/modules/sdk/image", "sdk": f.host + "/base:stable"}
	commit := func(words ...string) string {
		for _, word := range words {
			name := word[:3]
			f.repo.Write(name+"/module.json", `{"name": "`+name+`", "artifacts": {"image": {"kind": "image", "dockerfile": "Dockerfile"}},
				"resources": [{"id": "app", "type": "container", "artifact": "image"}]}`)
			f.repo.Write(name+"/Dockerfile", "FROM "+bases[name]+"\nRUN echo "+word+" >>/patch-level\n")
		}
		f.repo.Commit(strings.Join(words, " "))
		return strings.TrimSpace(f.repo.Run("rev-parse", "HEAD"))
	}
	commit("sdk1", "lib1", "api1")
	f.startCatalogue(t.TempDir())
	f.startBuilder("n1")
	container := f.runContainerHost("n2")
	url := f.repo.URL()
	run := func(command string) result {
		f.t.Helper()
		return f.run(strings.Fields(command + " -y --timeout=2m")...)
	}
	served := func() string {
		app, _ := container("api/app")
		return strings.Join(strings.Fields(f.patchLevel(app.Image)), " ")
	}
	buildAndPush := func(want string) {
		f.t.Helper()
		run("build --behind").wantExit(exitDone)
		run("push n2").wantExit(exitDone)
		if got := served(); got != want {
			f.t.Fatalf("api serves %q, want %q", got, want)
		}
		run("build --behind").wantStdout("nothing is behind")
	}
	step := func(name string, test func(*testing.T)) {
		defer func() { f.t = t }()
		if !t.Run(name, func(t *testing.T) { f.t = t; test(t) }) {
			t.FailNow()
		}
	}
	run("repo add " + url + " --ref main").wantExit(exitDone)
	run("assign api --node n2").wantExit(exitDone)

	step("first build", func(*testing.T) { buildAndPush("sdk1 lib1 api1") })
	step("one commit changes a base and its user", func(*testing.T) {
		commit("sdk2", "api2")
		buildAndPush("sdk2 lib1 api2")
	})
	step("a new base leaves a rollback", func(*testing.T) {
		run("rollback api").wantExit(exitDone)
		commit("lib2")
		run("plan --ref main").wantExit(exitDone).wantStdout("build: api, lib\n")
		run("build lib").wantExit(exitDone)
		run("behind").wantStdout("registry.mesh/modules/lib/image is sha256:")
		buildAndPush("sdk1 lib1 api1")
		run("status").wantStdout("until its source changes")
	})
	step("a branch and a declined deploy are no base", func(*testing.T) {
		unmerged := commit("lib-unmerged")
		f.repo.Run("branch", "pr-7")
		commit("lib2", "api3")
		run("repo refresh").wantExit(exitDone)
		run("build " + url + " lib --ref pr-7").wantExit(exitDone).wantStderr("mesh deploy lib --commit " + unmerged)
		f.run("deploy", "lib", "--commit", unmerged).wantExit(exitUsage)
		buildAndPush("sdk2 lib2 api3")
	})
	step("a failed base holds back its users", func(t *testing.T) {
		before := f.moduleStatus("api").Digest
		commit("sdk; false", "api4")
		run("build --behind").wantExit(exitPartly).wantStdout("its base sdk did not succeed", "its base lib did not succeed")
		run("build --behind").wantExit(exitFailed).wantStdout("its base sdk did not succeed")
		if got := f.moduleStatus("api").Digest; got != before {
			t.Errorf("manifest of api = %s, want %s", got, before)
		}
		commit("sdk3")
		buildAndPush("sdk3 lib2 api4")
	})
	step("an environment has its own bases", func(t *testing.T) {
		f.repo.Run("checkout", "--quiet", "-b", "staging")
		commit("lib-staged")
		f.repo.Run("checkout", "--quiet", "main")
		run("repo add " + url + " --ref staging --env staging").wantExit(exitDone)
		run("assign api-staging --node n2").wantExit(exitDone)
		buildAndPush("sdk3 lib2 api4")
		app, _ := container("api-staging/app")
		if got, want := strings.Join(strings.Fields(f.patchLevel(app.Image)), " "), "sdk3 lib-staged api4"; got != want {
			t.Errorf("api-staging serves %q, want %q", got, want)
		}
	})
	step("repo auto follows a base", func(t *testing.T) {
		reconciletest.Do(f.Mesh, api.RepositoryAuto, api.RepositoryAutoIn{URL: url, Mode: api.AutoDeploy})
		commit("sdk4")
		testenv.Eventually(t, 2*testenv.Timeout, "api serves the new base", func() bool { return served() == "sdk4 lib2 api4" }, served)
	})
}

// The module shop runs the image of base, which copies an outside one.
func TestEnvironmentIsBuiltOnItsOwnBase(t *testing.T) {
	m := newGitMesh(t)
	url := m.repo.URL()
	commitBase := func(level string) {
		m.push("base:"+level, level)
		m.writeModule("base", `{"kind": "upstream", "reference": "`+m.host+`/base:`+level+`"}`)
		m.repo.Commit(level)
	}
	wantLevel := func(module, want string) {
		t.Helper()
		m.mustRun("push n1 -y")
		var got string
		for _, r := range m.applied()["n1"].Resources {
			if r.ID == module+"/app" {
				got = m.patchLevel(r.Image)
			}
		}
		if got != want {
			t.Fatalf("%s is built on %q, want %q", module, got, want)
		}
	}
	m.writeModule("shop", `{"kind": "upstream", "reference": "registry.mesh/modules/base/app:newest"}`)
	commitBase("old")
	m.repo.Run("branch", "production")
	commitBase("new")
	m.mustRun("repo add "+url+" --ref production", "repo add "+url+" --ref main --env staging", "build base", "build shop", "build shop-staging")
	m.mustRun("assign shop --node n1", "assign shop-staging --node n1")
	wantLevel("shop-staging", "old")

	m.mustRun("build --behind")
	wantLevel("shop-staging", "new")
	m.mustRun("build --behind").wantStdout("nothing is behind")

	m.repo.Write("shop/page", "two")
	commitBase("newer")
	m.mustRun("build --behind")
	wantLevel("shop-staging", "newer")

	// The first builds of an environment know no bases yet.
	m.mustRun("repo add "+url+" --ref main --env qa", "assign shop-qa --node n1", "build --behind")
	wantLevel("shop-qa", "newer")

	m.mustRun("repo add "+url+" --ref main --env demo", "build shop-demo", "build base-demo")
	if state := m.moduleStatus("shop-demo").State; state != "behind" {
		t.Errorf("state of shop-demo after the first build of its base = %q, want behind", state)
	}
	wantLevel("shop", "old")
}
