package host_test

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

func shellService(id, script string) schema.Resource {
	return schema.Resource{ID: id, Type: schema.TypeService, Exec: "/bin/sh", Args: []string{"-c", script}, Restart: "no"}
}

func (n *node) moduleOutcome(module string) string {
	outcome, _ := n.host.Report(context.Background()).ModuleOutcome(module, n.gen)
	return outcome
}

func TestRolledBackModuleIsRetriedOnlyOnRequest(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	n.mustApply(shellService("m/s", "exec sleep 3600"))
	broken := expectExit(shellService("m/s", "printf x >> "+n.localPath("/attempts")+"; exit 1"))
	var retries map[string]int64
	push := func(content string, retry ...string) {
		d := n.nextDeclaration(broken, schema.Resource{ID: "other/f", Type: schema.TypeFile, Path: "/etc/mesh/f", Content: &content})
		d.Modules["m"] = manifestDigest(0)
		d.SetRetries(retries, retry...)
		retries = d.Retries
		n.signDeclaration(&d)
		check(t, n.host.Accept("next", encodeJSON(t, d)))
		if isRetried := content == "1" || len(retry) > 0; isRetried {
			assertEqual(t, "outcome before the attempt", n.moduleOutcome("m"), "")
		} else {
			assertEqual(t, "outcome after another module's push", n.moduleOutcome("m"), host.OutcomeRolledBack)
		}
		n.converge()
		assertEqual(t, "ready", n.host.Report(t.Context()).ReadyModules()["m"], true)
		n.restartHost()
		assertEqual(t, "outcome of m", n.moduleOutcome("m"), host.OutcomeRolledBack)
		assertEqual(t, "outcome of other", n.moduleOutcome("other"), host.OutcomeApplied)
	}
	push("1")
	push("2")
	assertEqual(t, "attempts after an unrelated push", n.readFile("/attempts"), "x")
	push("2", "m")
	push("3")
	assertEqual(t, "attempts after one retry", n.readFile("/attempts"), "xx")
}

func TestReportIdentifiesFailedAndRolledBackResources(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	good := []schema.Resource{fileResource("other/f", "/srv/f", "1"), shellService("m/s", "exec sleep 3600")}
	assertFailures := func(when, want string) {
		t.Helper()
		report := n.host.Observe(t.Context())
		assertEqual(t, "section "+when, string(report.Inventory[schema.InventoryFailures]), want)
	}
	const rolledBack = `{"resource":"m/s","rolledBack":["m/s"]}`
	n.mustApply(good...)
	assertFailures("after a success", `{}`)
	n.applyExpecting(host.OutcomeRolledBack, "m/s", good[0], expectExit(shellService("m/s", "exit 1")))
	assertFailures("after a rollback", rolledBack)

	n.closeHost()
	stateFile := filepath.Join(n.layout.State, "state.json")
	state, err := os.ReadFile(stateFile)
	check(t, err)
	withOutput := regexp.MustCompile(`("cause": ?"[^"]*)"`).ReplaceAll(state, []byte(`$1; output: APP"`)) // as release 0.6 stores it
	check(t, os.WriteFile(stateFile, withOutput, 0o600))
	n.openHost()
	assertOutputOnlyInFault := func(report schema.Report) {
		t.Helper()
		assertEqual(t, "output of the stored failure", report.ModuleFault("m").Output, "APP")
		if text := string(encodeJSON(t, report)); strings.Contains(text, "; output: ") {
			t.Errorf("report = %s, want no output in its messages", text)
		}
	}
	assertOutputOnlyInFault(n.host.Report(t.Context()))
	n.converge()
	assertOutputOnlyInFault(n.host.Observe(t.Context()))
	assertFailures("after a restart", rolledBack)

	if err := n.host.Accept("next", []byte(`{"generation": 9}`)); err == nil {
		t.Fatal("an invalid declaration was accepted")
	}
	assertFailures("after a refusal", `{"rolledBack":["m/s"]}`)
	n.mustApply(good...)
	assertFailures("after a correction", `{}`)
}

func TestModuleOutcomeDoesNotWaitForOtherModules(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	slow := shellService("slow/s", "exec sleep 3600")
	slow.Health = &schema.Health{Exec: []string{"/bin/false"}, Window: 3600}
	job := schema.Resource{ID: "quick/job", Type: schema.TypeJob, Image: schema.RegistryName + "/app@" + manifestDigest(0)}
	check(t, n.host.Accept("first", encodeJSON(t, n.nextDeclaration(slow, job, shellService("quick/s", "exec sleep 3600")))))
	var pass sync.WaitGroup
	t.Cleanup(pass.Wait)
	pass.Go(func() { _, _, _ = n.host.Converge(t.Context()) })
	eventually(t, "quick is applied", func() bool { return n.moduleOutcome("quick") == host.OutcomeApplied })
	assertEqual(t, "modules", reportedInventory[map[string]schema.ModuleStatus](n, schema.InventoryModules),
		map[string]schema.ModuleStatus{"quick": {Outcome: host.OutcomeApplied, Ready: true}, "slow": {}})
}

func TestRepairsAreReported(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	file := schema.Resource{ID: "m/f", Type: schema.TypeFile, Path: "/etc/mesh/m/f", Content: new("text")}
	n.mustApply(n.appContainer("m/c", "run"), file)
	check(t, n.engine.Stop(t.Context(), n.inspectContainer("m/c").ID))
	check(t, os.Remove(n.localPath(file.Path)))
	n.converge()
	n.restartHost()
	n.converge()
	repairs := reportedInventory[[]schema.Repair](n, schema.InventoryRepairs)
	if len(repairs) != 2 || repairs[0].Number >= repairs[1].Number {
		t.Fatalf("repairs = %+v, want two in order", repairs)
	}
	for i, want := range []string{"start m/c: stopped manually", "create m/f: it was missing"} {
		assertContains(t, "repair", repairs[i].Action+" "+repairs[i].Resource+": "+repairs[i].Cause, want)
	}
}
