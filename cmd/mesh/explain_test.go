package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/reasons"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestUnbuildableSourceIsReported(t *testing.T) {
	m := newMesh(t)
	m.Join("n1")
	for _, module := range []string{"bad", "gone", "lost", "twice", "web"} {
		m.Source(module, "1")
	}
	m.Hold(builtResult("gone", "1", nil), builtResult("twice", "1", nil), builtResult("web", "1", nil))
	const problem, more = "modules/bad/module.json:1:17: resuorces: not a field", "modules/bad/module.json:9:1: and more"
	m.SetSourceError("bad", "invalid", problem+"\n"+more)
	m.SetSourceError("lost", "removed", "its folder is gone")
	m.SetSourceError("gone", "removed", "its folder is gone")
	m.SetSourceError("twice", "conflict", "twice is defined in two places")

	m.run("assign", "bad", "--node", "n1").wantExit(exitDone).
		wantStdout("bad cannot currently be built and has no earlier build to deploy: " + problem + "\n  " + more + "\n")
	m.run("assign", "lost", "--node", "n1").wantExit(exitFailed).
		wantStderr("module lost was removed and has never been built: its folder is gone", "hint: commit its folder again, then mesh build --behind")
	m.run("assign", "gone", "--node", "n1").wantExit(exitDone).
		wantStdout("gone was removed from its repository; its last build will be deployed: its folder is gone")
	m.run("assign", "twice", "--node", "n1").wantExit(exitDone).wantStdout("twice cannot currently be built; its last build will be deployed")
	if r := m.run("assign", "web", "--node", "n1").wantExit(exitDone); r.countLines("  ") != 0 {
		t.Errorf("unexpected notes for a valid module:\n%s", r.stdout)
	}

	m.run("doctor").wantStdout("module.invalid", problem, "module.removed",
		"removed from its repository but still assigned to n1", "module.conflict", "twice is defined in two places")
	m.run("plan", "n1").wantExit(exitDone).wantStdout("! bad is held back: the module has not been built yet").wantStderr("hint: mesh why bad")
	m.run("why", "bad").wantExit(exitDone).wantStdout("seen", problem, "held back from n1", "next: correct it and commit")
	m.run("status").wantExit(exitDone).wantStdout("invalid", problem)
	m.run("build", "bad").wantExit(exitFailed).wantStderr("the source of bad is invalid", "hint: mesh why bad")
}

func TestDoctorReportsDisconnectedBuilder(t *testing.T) {
	m := newMesh(t)
	m.Join("n1")
	m.run("builder", "issue", "--node", "n1").wantExit(exitDone)
	m.run("doctor").wantStdout("builder.away", "the builder of n1 is not connected: the builder module is not assigned to the node",
		"mesh assign builder --node n1")
	m.run("node", "cordon", "n1").wantExit(exitDone)
	m.run("doctor").wantStdout("the node is cordoned and the builder module is not assigned to it", "mesh node uncordon n1")
	m.run("node", "uncordon", "n1").wantExit(exitDone)
	m.Hold(builtResult("builder", "1", nil))
	m.run("assign", "builder", "--node", "n1").wantExit(exitDone)
	m.run("doctor").wantStdout("cannot reach the broker")
}

func TestHeldBackModuleCausesNoRepeatedPush(t *testing.T) {
	m := newMesh(t)
	n := m.Join("n1")
	startFakeHost(n, applySucceeds)
	m.Hold(builtResult("web", "1", nil), builtResult("shop", "1", func(m *schema.Manifest) {
		m.OwnSecrets = map[string]schema.OwnSecret{"licence": {Path: "/etc/mesh/shop/licence", Given: true}}
	}))
	m.run("assign", "web", "--node", "n1").wantExit(exitDone)
	m.run("assign", "shop", "--node", "n1").wantExit(exitDone)
	m.run("push", "--behind", "-y").wantExit(exitPartly).wantStdout("! shop is held back", "web v1: succeeded", "shop: held back")

	held := m.run("push", "--behind", "-y").wantExit(exitBlocked).wantStdout("! shop is held back").
		wantStderr("hint: mesh secret give shop licence --node n1")
	if strings.Contains(held.stdout+held.stderr, "pushed") {
		t.Errorf("output reports a push, want none:\n%s%s", held.stdout, held.stderr)
	}
	m.run("push", "n1", "-y").wantExit(exitPartly).wantStderr("n1: generation 1 is current; there is nothing new to push")
	m.run("status").wantExit(exitDone).wantStdout("blocked", "held back from n1: ", `"licence"`)
	why := decodeOutput[api.WhyOut](m.run("why", "shop", "-o", "json").wantExit(exitDone))
	if last := why.Facts[len(why.Facts)-1]; last.Reason != "SecretNotGiven" || why.Next != "mesh secret give shop licence --node n1" {
		t.Errorf("why = %+v, want SecretNotGiven with mesh secret give as the next step", why)
	}
}

func TestFailingResourceIsReported(t *testing.T) {
	m := newMesh(t)
	n := m.Join("n1")
	startFakeHost(n, applySucceeds)
	m.Hold(builtResult("web", "1", nil))
	m.run("assign", "web", "--node", "n1").wantExit(exitDone)
	m.run("push", "n1", "-y").wantExit(exitDone)
	m.run("status").wantExit(exitDone).wantStdout("web     ok")
	before := m.Node("n1").LastReport
	n.Report(func(r *schema.Report) {
		r.Seen, r.Applied, r.Outcome = 1, 1, "applied"
		r.Resources = []schema.ResourceStatus{{ID: "web/run", Type: "container", Phase: "failing", Message: "health check: GET / returned 500"}}
	})
	reconciletest.Until(t, "the report is stored", func() bool { return m.Node("n1").LastReport.After(before) })
	m.run("status").wantExit(exitDone).wantStdout("web     failing", "failing on n1")
	m.run("doctor").wantExit(exitFailed).
		wantStdout("error    delivery.failing\n         node n1: web/run is failing: health check: GET / returned 500\n         fix: mesh node show n1\n")
	m.run("why", "web").wantExit(exitDone).wantStdout("applied    !", "next: mesh logs web")
}

// A failed push must be visible even if the previous generation is still healthy.
func TestFailedApplyIsReported(t *testing.T) {
	m := newMesh(t)
	n := m.Join("n1")
	startFakeHost(n, func(d schema.Declaration) string {
		if d.Modules["web"] != "" {
			return "web/run: it ended"
		}
		return ""
	})
	m.Hold(builtResult("web", "1", nil), builtResult("site", "1", nil))
	m.run("assign", "site", "--node", "n1").wantExit(exitDone)
	m.run("push", "n1", "-y").wantExit(exitDone)
	m.run("assign", "web", "--node", "n1").wantExit(exitDone)
	m.run("push", "n1", "--whole", "-y").wantExit(exitPartly) // leaves the failed version on the node
	m.run("status").wantExit(exitDone).wantStdout("site    ok", "web     failed", "mesh why web n1")
	m.run("doctor").wantExit(exitFailed).wantStdout("last apply failed: web/run: it ended", "fix: mesh why web n1")
	m.run("why", "web", "n1").wantExit(exitDone).wantStdout("next: correct it and commit, then mesh deploy web\n")
	m.run("trace", "web").wantExit(exitDone).wantStdout("n1    failed", "web/run: it ended", "it could not be applied by n1", "mesh why web n1")
}

func TestRemediesUseExistingCommandsAndFlags(t *testing.T) {
	t.Parallel()
	clauses := regexp.MustCompile(`[,;]| then | && `)
	flags := regexp.MustCompile(`--([a-z-]+)`)
	checked := 0
	for _, group := range reasons.Groups {
		for _, reason := range group.Reasons {
			for _, clause := range clauses.Split(reason.Remedy, -1) {
				_, line, ok := strings.Cut(clause, "mesh ")
				if !ok || strings.HasSuffix(clause, "the mesh "+line) {
					continue
				}
				root := rootCommand(&cli.App{})
				command, _, err := root.Find(strings.Fields(line))
				if err != nil || command == root {
					t.Errorf("%s: unknown command mesh %s: %v", reason.Code, line, err)
					continue
				}
				for _, flag := range flags.FindAllStringSubmatch(line, -1) {
					if command.Flags().Lookup(flag[1]) == nil {
						t.Errorf("%s: %s has no flag --%s", reason.Code, command.CommandPath(), flag[1])
					}
				}
				checked++
			}
		}
	}
	if checked < 40 {
		t.Errorf("checked %d commands, want at least 40", checked)
	}
}
