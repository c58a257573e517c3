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

// A program that passes its check and dies right after, again and again, never counts as healthy.
func TestWhatLivesForAMomentIsNeverHealthy(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	one, two := n.twoVersions("")
	n.mustApply(one...)
	before := n.container("m/web")
	for i := range two {
		switch two[i].ID {
		case "m/web":
			two[i].Command[0] = "blink"
		case "m/daemon":
			two[i].Args = append([]string{"blink"}, two[i].Args[1:]...)
		}
	}
	alone := schema.Resource{
		ID: "other/alone", Type: schema.TypeContainer, Image: n.image, Command: []string{"blink", ":80", "/etc/hostname"},
		Health: &schema.Health{Path: "/", Port: 80},
	}
	if outcome, cause := n.apply(append(two, alone)...); outcome != host.OutcomeFailed || !strings.Contains(cause, "again and again") {
		t.Errorf("outcome %s: %s", outcome, cause)
	}
	if after := n.container("m/web"); after.ID != before.ID || !after.Running() {
		t.Errorf("the container that works is not back: %+v", after)
	}
	if got := get(t, n.service); got != "1" {
		t.Errorf("the service that works is not back: %q", got)
	}
	eventually(t, "it is up", func() bool { return n.container("other/alone").Running() })
	if r := n.phase("other/alone"); r.Phase == host.PhaseRunning || r.Message == "" {
		t.Errorf("while it is up it is reported as %+v", r)
	}
	if outcome, _ := n.converge(); outcome != host.OutcomeFailed {
		t.Errorf("a later pass says %s", outcome)
	}
}

func TestADeclarationThatGoesThereAndBackLeavesOneOfEach(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	version := func(v string) []byte {
		return encode(t, n.declaration(
			schema.Resource{ID: "m/c", Type: schema.TypeContainer, Image: n.image, Command: []string{"stubborn"}, Env: map[string]string{"V": v}, StopTimeout: 1},
			schema.Resource{ID: "m/s", Type: schema.TypeService, Exec: "/bin/sh", Args: []string{"-c", "trap '' TERM; while :; do sleep 1; done", n.name, v}, StopTimeout: 1},
		))
	}
	first, there, back := version("a"), version("b"), version("a")
	// The way back is told while what ignores its signal is being stopped for the way there.
	turn, turning := sync.OnceFunc(func() { check(t, n.host.Accept("back", back)) }), false
	n.config.Fault = func(p host.Point) {
		if p == host.PointSetAside && turning {
			turn()
		}
	}
	n.restart()
	check(t, n.host.Accept("first", first))
	n.converge()
	check(t, n.host.Accept("there", there))
	turning = true
	for range 2 {
		if outcome, cause := n.converge(); outcome != host.OutcomeApplied {
			t.Errorf("outcome %s: %s", outcome, cause)
		}
	}
	n.alone("m/c", "a")
	if got := processes(n.name + "\x00a"); got != 1 {
		t.Errorf("%d processes of the service run", got)
	}
	if got := processes(n.name + "\x00b"); got != 0 {
		t.Errorf("%d processes of what was declared in between run", got)
	}
}

// alone expects one container of the node, of a version and running.
func (n *node) alone(id, version string) {
	n.t.Helper()
	containers, err := n.engine.List(context.Background(), map[string]string{engine.LabelNode: n.name})
	check(n.t, err)
	if len(containers) != 1 || containers[0].Resource() != id || !containers[0].Running() {
		n.t.Fatalf("there are %+v", containers)
	}
	cli, err := client.New(client.WithHost(n.config.Engine))
	check(n.t, err)
	defer cli.Close()
	found, err := cli.ContainerInspect(context.Background(), containers[0].ID, client.ContainerInspectOptions{})
	check(n.t, err)
	if got := last(found.Container.Config.Env, "V="); got != "V="+version {
		n.t.Errorf("%s runs with %s, want %s", id, got, version)
	}
}

func TestFiveGenerationsInTwoSecondsEndInTheLast(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.close()
	stop := n.run()
	defer stop()
	check(t, host.WaitRunning(t.Context(), n.layout))
	for i := 1; i <= 5; i++ {
		d := n.declaration(schema.Resource{ID: "m/c", Type: schema.TypeContainer, Image: n.image, Command: []string{"run"}, Env: map[string]string{"V": fmt.Sprint(i)}})
		check(t, host.Ask(t.Context(), n.layout, "POST", "/apply", strings.NewReader(string(encode(t, d))), new(int64)))
		time.Sleep(400 * time.Millisecond) // as people push
	}
	var report schema.Report
	eventually(t, "the last is applied", func() bool {
		check(t, host.Ask(t.Context(), n.layout, "GET", "/status", nil, &report))
		return report.Applied == 5
	})
	if report.Outcome != host.OutcomeApplied || report.Seen != 5 {
		t.Errorf("reported as %+v", report)
	}
	n.alone("m/c", "5")
}

func TestOneOfManyModulesChanges(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	var all []schema.Resource
	for i := range 6 {
		all = append(all, schema.Resource{ID: fmt.Sprintf("m%d/c", i), Type: schema.TypeContainer, Image: n.image, Command: []string{"run"}, Networks: []string{"none"}})
	}
	n.mustApply(all...)
	before := map[string]engine.Container{}
	for _, r := range all {
		before[r.ID] = n.container(r.ID)
	}
	all[4].Env = map[string]string{"V": "2"}
	check(t, n.host.Accept("next", encode(t, n.declaration(all...))))
	steps, err := n.host.Plan(t.Context())
	check(t, err)
	if got := fmt.Sprint(steps); got != "[replace container m4/c (its definition changed)]" {
		t.Errorf("the plan is %s", got)
	}
	if outcome, cause := n.converge(); outcome != host.OutcomeApplied {
		t.Errorf("outcome %s: %s", outcome, cause)
	}
	for id, was := range before {
		is := n.container(id)
		if same := is.ID == was.ID && is.Started.Equal(was.Started); same == (id == "m4/c") {
			t.Errorf("%s was %+v and is %+v", id, was, is)
		}
	}
}

func TestWhatIsStoppedByHandIsShownAndTreatedAsDeclared(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.mustApply(
		n.app("m/kept", "run"),
		schema.Resource{ID: "m/once", Type: schema.TypeContainer, Image: n.image, Command: []string{"run"}, Restart: "no"},
	)
	kept, once := n.container("m/kept"), n.container("m/once")
	for _, c := range []engine.Container{kept, once} {
		check(t, n.engine.Stop(t.Context(), c.ID))
	}
	words := "stopped by hand at " + n.container("m/kept").Finished.UTC().Format(time.RFC3339)
	if r := n.phase("m/kept"); r.Phase != host.PhaseFailing || r.Drift != words {
		t.Errorf("reported as %+v, want %s", r, words)
	}
	steps, err := n.host.Plan(t.Context())
	check(t, err)
	if got := fmt.Sprint(steps); got != "[start container m/kept ("+words+")]" {
		t.Errorf("the plan is %s", got)
	}
	n.converge()
	if now := n.container("m/kept"); now.ID != kept.ID || !now.Running() {
		t.Errorf("declared to run always, it is %+v", now)
	}
	if now := n.container("m/once"); now.ID != once.ID || now.Running() {
		t.Errorf("declared to run once, it is %+v", now)
	}
	n.restart()
	if r := n.phase("m/kept"); r.Phase != host.PhaseRunning || r.Drift != words+", and started again as declared" {
		t.Errorf("reported as %+v", r)
	}
}
