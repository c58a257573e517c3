package main

import (
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestChangedBuildVariableRebuildsTheDeployedCommit(t *testing.T) {
	f, buildKit := newTagsFixture(t, time.Hour), testenv.BuildKit(t)
	f.configureBuilder = func(b *builder.Builder) { b.BuildKit = buildKit }
	f.push("base:stable", "")
	f.repo.Write("module.json", `{"name": "shop", "build-variables": ["TOKEN"], "artifacts": {"app": {"kind": "image", "dockerfile": "Dockerfile"}},
		"resources": [{"id": "app", "type": "container", "artifact": "app"}]}`)
	commit := func(version string) { // the image shows the public value, and the lengths of the others
		f.repo.Write("Dockerfile", "FROM "+f.host+"/base:stable\nARG VITE_API TOKEN OTHER\n"+
			"RUN --mount=type=secret,id=TOKEN,env=T --mount=type=secret,id=OTHER,env=O echo printed $T; "+
			"echo "+version+" $VITE_API ${#T} ${#O} $TOKEN $OTHER >/patch-level\n")
		f.repo.Commit(version)
	}
	commit("one")
	f.startCatalogue(t.TempDir())
	f.startBuilder("n1")
	f.run("node", "cordon", "n1").wantExit(exitDone)
	container := f.runContainerHost("n2")
	run := func(command string) result {
		t.Helper()
		return f.runAndRecordOutput(strings.Fields(command + " -y")...).wantExit(exitDone)
	}
	wantImage := func(module, want string) {
		t.Helper()
		app, _ := container(module + "/app")
		if got := strings.TrimSpace(f.patchLevel(app.Image)); got != want {
			t.Fatalf("the image of %s has %q, want %q", module, got, want)
		}
	}
	run("launch " + f.repo.URL() + " --env-file " + writeTempFile(t, "VITE_API=a\nTOKEN=canary-1\nOTHER=canary-other\n"))
	wantImage("shop", "one a 8 0")

	run("config set shop VITE_API=b")
	run("behind").wantStdout("VITE_API")
	commit("two")
	run("repo refresh")
	run("deploy shop --keep-build")
	wantImage("shop", "one b 8 0")
	f.run("config", "set", "shop", "VITE_API=declined", "--deploy").wantExit(exitUsage).wantStderr("commit again, for VITE_API")
	run("deploy shop --no-build")
	wantImage("shop", "one b 8 0")
	run("config set shop TOKEN=canary-22 --deploy")
	wantImage("shop", "one b 9 0")
	if r := run("config set shop OTHER=canary-unread --deploy"); strings.Contains(r.stdout+r.stderr, "commit again") {
		t.Errorf("output = %+v, want no build for a variable that is not listed", r)
	}
	run("deploy shop")
	wantImage("shop", "two b 9 0")
	run("rollback shop")
	run("config unset shop VITE_API --deploy")
	wantImage("shop", "one 9 0")
	run("build --behind")
	run("push n2")
	wantImage("shop", "one 9 0") // the rollback still holds

	run("config set shop --previews VITE_API=preview TOKEN=canary-preview")
	f.repo.Run("branch", "preview/a")
	run("repo add " + f.repo.URL() + " --previews preview/*")
	run("deploy shop-preview-a")
	wantImage("shop-preview-a", "two preview 0 0")
	f.wantNoLeaks("canary-1", "canary-22", "canary-other", "canary-preview")
}
