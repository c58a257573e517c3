package main

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func TestLongBuildContinuesPastOneFailure(t *testing.T) {
	m := newMesh(t)
	for i := range 10 {
		m.Source(fmt.Sprintf("m%d", i), "1")
	}
	m.startFakeBuilder("n1", func(module string) schema.Result {
		if module == "m5" {
			return newFailedBuildResult(module, "1", "main.go:7:2: undefined: x\nand more")
		}
		return builtResult(module, "1", nil)
	})
	r := m.run("build", "--behind").wantExit(exitPartly)
	if r.countLines("built ") != 9 || r.countLines("failed ") != 1 || r.countLines("") != 10 {
		t.Errorf("want 9 built and 1 failed, got:\n%s", r.stdout)
	}
	r.wantStdout("m5             ToolchainFailed: main.go:7:2: undefined: x\n").wantStderr("hint: correct it and commit")
	if strings.Contains(r.stderr, "no builder") {
		t.Errorf("unexpected warning about a missing builder:\n%s", r.stderr)
	}

	list := m.run("builds").wantExit(exitDone).wantStdout("built", "failed", "ToolchainFailed: main.go:7:2: undefined: x")
	if strings.Count(list.stdout, " built ") != 9 || list.countLines("") != 11 {
		t.Errorf("want a heading and 10 builds, got:\n%s", list.stdout)
	}
	all := decodeOutput[api.BuildListOut](m.run("builds", "--module", "m5", "-o", "json").wantExit(exitDone)).Builds
	if len(all) != 1 || all[0].Module != "m5" || all[0].State != "failed" {
		t.Fatalf("builds of m5 = %+v, want one failed build", all)
	}
	if some := decodeOutput[api.BuildListOut](m.run("builds", "--limit", "3", "-o", "json")).Builds; len(some) != 3 {
		t.Errorf("got %d builds, want 3", len(some))
	}
	m.run("builds", "show", all[0].ID[:12]).wantExit(exitDone).
		wantStdout("module    m5", "state     failed", "reason    ToolchainFailed",
			"undefined: x\n          and more", "remedy    correct it and commit", "log       mesh builds logs "+all[0].ID[:12]+"\n")
	m.run("builds", "logs", all[0].ID).wantExit(exitDone).wantStdout("cloning modules/m5\n")
	m.run("builds", "show", "no-such-build").wantExit(exitFailed).wantStderr("mesh: builds show: ", "no-such-build")

	// A module whose current source failed to build is rebuilt only if it is named explicitly or --retry is
	// set.
	m.run("behind").wantExit(exitDone).wantStdout("m5", "undefined: x")
	m.run("trace", "m5").wantExit(exitDone).wantStdout("its build failed: main.go:7:2: undefined: x", "mesh builds show")
	m.run("build", "m5").wantExit(exitFailed).wantStdout("failed    m5")
	m.run("build", "--behind").wantExit(exitPartly).wantStderr("the current source of these modules already failed: m5", "--retry")
	m.run("build", "--behind", "--retry").wantExit(exitFailed).wantStdout("failed    m5")
}

func TestBuildByRepositoryAndPath(t *testing.T) {
	m := newMesh(t)
	m.Source("web", "1")
	m.startFakeBuilder("n1", func(module string) schema.Result {
		if module == "bad" {
			return newFailedBuildResult(module, "1", "no")
		}
		return builtResult(module, "1", nil)
	})
	r := m.run("build", repository, "modules/web").wantExit(exitDone).wantStdout("built     web            sha256:")
	if r.countLines("") != 1 {
		t.Errorf("want one build, got:\n%s", r.stdout)
	}
	m.run("build", repository, "modules/bad").wantExit(exitFailed).wantStdout("failed    bad            ToolchainFailed: no")
	out := decodeOutput[api.BuildWatchOut](m.run("build", repository, "modules/web", "-o", "json").wantExit(exitDone))
	if len(out.Builds) != 1 || out.Builds[0].Module != "web" {
		t.Errorf("builds = %+v, want one build of web", out.Builds)
	}
	if failed := decodeOutput[api.BuildWatchOut](m.run("build", repository, "modules/bad", "-o",
		"json").wantExit(exitFailed)); failed.Builds[0].Error == nil {
		t.Errorf("builds = %+v, want an error", failed.Builds)
	}
}

// triggerWriter is an io.Writer that invokes a callback when a given string is written to it.
type triggerWriter struct {
	text string
	call func()
}

func (o triggerWriter) Write(p []byte) (int, error) {
	if strings.Contains(string(p), o.text) {
		o.call()
	}
	return len(p), nil
}

func TestBuildWithoutBuilderStaysQueued(t *testing.T) {
	m := newMesh(t)
	m.Source("web", "1")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	r := m.runWithInput(ctx, "", triggerWriter{"no builder is connected", cancel}, "build", "--behind").wantExit(exitInterrupted)
	r.wantStderr("no builder is connected; the builds are waiting in the queue", "mesh: build: interrupted")
	m.run("builds").wantExit(exitDone).wantStdout("queued")

	requested := func(r result) bool { return strings.Contains(r.stderr, "the builds are waiting in the queue") }
	m.runUntil(requested, "build", "--behind", "--timeout", "3s").wantExit(exitTimeout).
		wantStderr("mesh: build: no builder is connected; the builds stay in the queue", "hint: mesh builds shows their progress")
	if all := decodeOutput[api.BuildListOut](m.run("builds", "-o", "json")).Builds; len(all) == 0 || all[0].State != "queued" {
		t.Errorf("builds after the timeout = %+v, want a queued build", all)
	}
}
