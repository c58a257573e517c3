package host_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

// A program that repeatedly passes its check and then exits must never count as healthy.
func TestLongFlappingProgramIsNeverHealthy(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	one, two := n.twoModuleVersions("")
	n.mustApply(one...)
	before := n.inspectContainer("m/web")
	for i := range two {
		switch two[i].ID {
		case "m/web":
			two[i].Command[0] = "blink"
			two[i] = expectExit(two[i])
		case "m/daemon":
			two[i].Args = append([]string{"blink"}, two[i].Args[1:]...)
			two[i] = expectExit(two[i])
		}
	}
	standalone := expectExit(schema.Resource{
		ID: "other/alone", Type: schema.TypeContainer, Image: n.image, Command: []string{"blink", ":80", "/etc/hostname"},
		Health: &schema.Health{Path: "/", Port: 80},
	})
	if outcome, cause := n.apply(append(two, standalone)...); outcome != host.OutcomeFailed || !strings.Contains(cause, "keeps restarting") {
		t.Errorf("outcome = %s (%s), want failed with a crash loop", outcome, cause)
	}
	if after := n.inspectContainer("m/web"); after.ID != before.ID || !after.Running() {
		t.Errorf("the working container was not restored: %+v", after)
	}
	if got := httpGet(t, n.service); got != "1" {
		t.Errorf("service response = %q, want 1", got)
	}
	eventually(t, "the flapping container is running", func() bool { return n.inspectContainer("other/alone").Running() })
	if r := n.resourceStatus("other/alone"); r.Phase == host.PhaseRunning || r.Message == "" {
		t.Errorf("status while briefly running = %+v, want a failure", r)
	}
	if outcome, _ := n.converge(); outcome != host.OutcomeFailed {
		t.Errorf("outcome of the next pass = %s, want failed", outcome)
	}
}

func TestLongRevertDuringUpdateLeavesNoDuplicates(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	version := func(v string) []byte {
		return encodeJSON(t, n.nextDeclaration(
			schema.Resource{ID: "m/c", Type: schema.TypeContainer, Image: n.image, Command: []string{"stubborn"}, Env: map[string]string{"V": v}, StopTimeout: 1},
			schema.Resource{ID: "m/s", Type: schema.TypeService, Exec: "/bin/sh",
				Args: []string{"-c", "trap '' TERM; while :; do sleep 3600; done", n.name, v}, StopTimeout: 1},
		))
	}
	first, update, revert := version("a"), version("b"), version("a")
	// Both programs ignore SIGTERM, so they are slow to stop. While the host is stopping them for the update,
	// send a declaration that reverts the update.
	sendRevert, updating := sync.OnceFunc(func() { check(t, n.host.Accept("back", revert)) }), false
	n.config.Fault = func(p host.Point) {
		if p == host.PointSetAside && updating {
			sendRevert()
		}
	}
	n.restartHost()
	check(t, n.host.Accept("first", first))
	n.converge()
	check(t, n.host.Accept("there", update))
	updating = true
	for range 2 {
		if outcome, cause := n.converge(); outcome != host.OutcomeApplied {
			t.Errorf("outcome = %s (%s), want applied", outcome, cause)
		}
	}
	n.assertOnlyContainer("m/c", "a")
	if got := countProcesses(n.name + "\x00a"); got != 1 {
		t.Errorf("processes of version a = %d, want 1", got)
	}
	if got := countProcesses(n.name + "\x00b"); got != 0 {
		t.Errorf("processes of version b = %d, want 0", got)
	}
}

// assertOnlyContainer checks that id is the node's only container and is running the given version.
func (n *node) assertOnlyContainer(id, version string) {
	n.t.Helper()
	containers, err := n.engine.List(context.Background(), map[string]string{engine.LabelNode: n.name})
	check(n.t, err)
	if len(containers) != 1 || containers[0].Resource() != id || !containers[0].Running() {
		n.t.Fatalf("containers = %+v, want only %s, running", containers, id)
	}
	cli, err := client.New(client.WithHost(n.config.Engine))
	check(n.t, err)
	defer cli.Close()
	found, err := cli.ContainerInspect(context.Background(), containers[0].ID, client.ContainerInspectOptions{})
	check(n.t, err)
	if got := lastEnvEntry(found.Container.Config.Env, "V="); got != "V="+version {
		n.t.Errorf("%s runs with %s, want %s", id, got, version)
	}
}

func TestRapidPushesConvergeOnLastGeneration(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.closeHost()
	stop := n.runHost()
	defer stop()
	check(t, host.WaitRunning(t.Context(), n.layout))
	for i := 1; i <= 5; i++ {
		d := n.nextDeclaration(schema.Resource{
			ID: "m/c", Type: schema.TypeContainer, Image: n.image, Command: []string{"run"}, Env: map[string]string{"V": fmt.Sprint(i)},
		})
		check(t, host.CallControlSocket(t.Context(), n.layout, "POST", "/apply", strings.NewReader(string(encodeJSON(t, d))), new(int64)))
		time.Sleep(400 * time.Millisecond) // simulate pushes in quick succession
	}
	var report schema.Report
	eventually(t, "generation 5 is applied", func() bool {
		check(t, host.CallControlSocket(t.Context(), n.layout, "GET", "/status", nil, &report))
		return report.Applied == 5
	})
	if report.Outcome != host.OutcomeApplied || report.Seen != 5 {
		t.Errorf("report = %+v, want generation 5 applied", report)
	}
	n.assertOnlyContainer("m/c", "5")
}

func TestLongUpdateLeavesOtherModulesRunning(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	var all []schema.Resource
	for i := range 6 {
		all = append(all, schema.Resource{ID: fmt.Sprintf("m%d/c", i), Type: schema.TypeContainer, Image: n.image, Command: []string{"run"},
			Networks: []string{"none"}})
	}
	n.mustApply(all...)
	before := map[string]engine.Container{}
	for _, r := range all {
		before[r.ID] = n.inspectContainer(r.ID)
	}
	all[4].Env = map[string]string{"V": "2"}
	check(t, n.host.Accept("next", encodeJSON(t, n.nextDeclaration(all...))))
	steps, err := n.host.Plan(t.Context())
	check(t, err)
	if got := fmt.Sprint(steps); got != "[replace container m4/c (its definition changed)]" {
		t.Errorf("plan = %s, want only the replacement of m4/c", got)
	}
	if outcome, cause := n.converge(); outcome != host.OutcomeApplied {
		t.Errorf("outcome = %s (%s), want applied", outcome, cause)
	}
	for id, old := range before {
		current := n.inspectContainer(id)
		if same := current.ID == old.ID && current.Started.Equal(old.Started); same == (id == "m4/c") {
			t.Errorf("%s: before %+v, after %+v; want only m4/c to change", id, old, current)
		}
	}
}

func TestManualStopIsReportedAndFollowsRestartPolicy(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.mustApply(
		n.appContainer("m/kept", "run"),
		schema.Resource{ID: "m/once", Type: schema.TypeContainer, Image: n.image, Command: []string{"run"}, Restart: "no"},
	)
	always, once := n.inspectContainer("m/kept"), n.inspectContainer("m/once")
	for _, c := range []engine.Container{always, once} {
		check(t, n.engine.Stop(t.Context(), c.ID))
	}
	wantDrift := "stopped manually at " + n.inspectContainer("m/kept").Finished.UTC().Format(time.RFC3339)
	if r := n.resourceStatus("m/kept"); r.Phase != host.PhaseFailing || r.Drift != wantDrift {
		t.Errorf("status = %+v, want failing with drift %q", r, wantDrift)
	}
	steps, err := n.host.Plan(t.Context())
	check(t, err)
	if got := fmt.Sprint(steps); got != "[start container m/kept ("+wantDrift+")]" {
		t.Errorf("plan = %s, want only the start of m/kept", got)
	}
	n.converge()
	if now := n.inspectContainer("m/kept"); now.ID != always.ID || !now.Running() {
		t.Errorf("container with restart=always = %+v, want it started again", now)
	}
	if now := n.inspectContainer("m/once"); now.ID != once.ID || now.Running() {
		t.Errorf("container with restart=no = %+v, want it to stay stopped", now)
	}
	n.restartHost()
	if r := n.resourceStatus("m/kept"); r.Phase != host.PhaseRunning || r.Drift != wantDrift+", and started again as declared" {
		t.Errorf("status = %+v, want running with the manual stop as drift", r)
	}
}
