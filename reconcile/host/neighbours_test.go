package host_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/succession"
	"github.com/mesh-control/mesh/schema"
)

// slowNeighbour is a service that does not stop while the file "busy" exists, and fails its check while "unhealthy" does.
type slowNeighbour struct {
	*node
	dir     string
	running sync.WaitGroup
}

func newSlowNeighbour(t *testing.T, n *node) *slowNeighbour {
	s := &slowNeighbour{node: n, dir: t.TempDir()}
	n.waits.Uptime = uptimeUnlessExiting(0)
	t.Cleanup(func() {
		check(t, os.RemoveAll(filepath.Join(s.dir, "busy")))
		s.running.Wait()
	})
	return s
}

func (s *slowNeighbour) mail(version string) schema.Resource {
	r := shellService("mail/s", "cd "+s.dir+"; : "+version+
		"; trap 'touch stopping; while [ -e busy ]; do sleep .2; done; exit' TERM; touch started; while :; do sleep .2; done")
	r.StopTimeout = 600
	r.Health = &schema.Health{Exec: []string{"/bin/sh", "-c", "cd " + s.dir + "; test -e started && ! test -e unhealthy"}, Window: 600}
	return r
}

func (s *slowNeighbour) mark(name string) {
	check(s.t, os.WriteFile(filepath.Join(s.dir, name), nil, 0o600))
}

func (s *slowNeighbour) await(name string) {
	eventually(s.t, "mail has "+name, func() bool {
		_, err := os.Stat(filepath.Join(s.dir, name))
		return err == nil
	})
}

func (s *slowNeighbour) startApplying(resources ...schema.Resource) {
	check(s.t, s.host.Accept("next", encodeJSON(s.t, s.nextDeclaration(resources...))))
	s.running.Go(func() { _, _, _ = s.host.Converge(s.t.Context()) })
}

func (s *slowNeighbour) startSlowly() schema.Resource {
	s.mark("unhealthy")
	s.startApplying(s.mail("1"))
	s.await("started")
	return s.mail("1")
}

func (s *slowNeighbour) stopSlowly() schema.Resource {
	s.mustApply(s.mail("1"))
	s.mark("busy")
	s.startApplying(s.mail("2"))
	s.await("stopping")
	return s.mail("2")
}

func (s *slowNeighbour) restartSlowly() schema.Resource {
	s.mustApply(s.mail("1"))
	s.mark("unhealthy")
	order := command.Order{Payload: encodeJSON(s.t, command.RestartIn{Resources: []string{"mail/s"}})}
	s.running.Go(func() { _, _ = s.host.HandleRestart(s.t.Context(), order) })
	s.await("stopping")
	return s.mail("1")
}

func TestSlowNeighbourDelaysNoDeployOrRestore(t *testing.T) {
	t.Parallel()
	for name, occupy := range map[string]func(*slowNeighbour) schema.Resource{
		"start": (*slowNeighbour).startSlowly, "stop": (*slowNeighbour).stopSlowly, "restart": (*slowNeighbour).restartSlowly,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSlowNeighbour(t, newNodeOn(t, ""))
			mail := occupy(s)
			ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
			defer cancel()
			unlock, err := s.host.DataMachine().LockUnused(ctx, "shop")
			check(t, err)
			unlock()
			s.startApplying(mail, shellService("shop/s", "exec sleep 3600"))
			s.awaitModuleOutcome("shop", host.OutcomeApplied)
		})
	}
}

func TestSlowNeighbourDelaysNoRestorePoint(t *testing.T) {
	t.Parallel()
	n, _ := newNodeOnFakeEngine(t, 0)
	newSlowNeighbour(t, n).startSlowly()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	check(t, n.host.DataMachine().WhilePaused(ctx, "shop", time.Minute, func(context.Context) error { return nil }))
}

func (n *node) publishing(id string, port int) schema.Resource {
	r := n.appContainer(id, fmt.Sprint(port))
	r.Ports = []schema.Port{{Container: port, Address: "127.0.0.1"}}
	return r
}

// Each module's first container needs the port of the other's second.
func TestModulesSwapPorts(t *testing.T) {
	t.Parallel()
	n, fake := newNodeOnFakeEngine(t, 10*time.Millisecond)
	n.mustApply(n.publishing("a/x", 1), n.publishing("a/y", 2), n.publishing("b/x", 3), n.publishing("b/y", 4))
	n.mustApply(n.publishing("a/x", 4), n.publishing("a/y", 3), n.publishing("b/x", 2), n.publishing("b/y", 1))
	assertEqual(t, "containers of a", fake.commandsOf("a"), "3, 4")
	assertEqual(t, "containers of b", fake.commandsOf("b"), "1, 2")
}

func TestFailedPortSwapDoesNotBlameThePreviousRelease(t *testing.T) {
	t.Parallel()
	n, fake := newNodeOnFakeEngine(t, 0)
	first := []schema.Resource{n.publishing("a/x", 1), n.publishing("b/x", 2)}
	n.mustApply(first...)
	broken := n.publishing("a/x", 2)
	broken.Command = []string{commandCrash}
	if _, cause := n.apply(broken, n.publishing("b/x", 1)); cause == "" || strings.Contains(cause, "the previous release also fails") {
		t.Errorf("cause = %q, want only the crash of the new version", cause)
	}
	n.mustApply(first...)
	assertEqual(t, "containers of a", fake.commandsOf("a"), "1")
}

func TestFilePassesToAnotherModule(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	for _, module := range []string{"a", "b", "a", "c"} {
		n.mustApply(fileResource(module+"/f", "/srv/f", module))
		assertEqual(t, "content", n.readFile("/srv/f"), module)
	}
}

func TestChangedArchiveRestartsAnotherModuleThatUsesIt(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	n.waits.Uptime = uptimeUnlessExiting(0)
	db, web := hangingModule(t)
	user := schema.Resource{ID: "user/s", Type: schema.TypeService, Exec: "/srv/tool/run"}
	for _, version := range []string{"1", "2"} {
		script := "#!/bin/sh\nprintf " + version + " > " + n.localPath("/version") + "\nexec sleep 3600\n"
		n.deploy(n.archiveResource("tool/files", "/srv/tool", map[string]string{"run*": script}), user, db, web)
		if version == "1" {
			n.convergeInBackground()
		}
		n.awaitModuleOutcome("user", host.OutcomeApplied)
		eventually(t, "version "+version+" runs", func() bool {
			text, _ := os.ReadFile(n.localPath("/version"))
			return string(text) == version
		})
	}
}

func TestReportSaysWhatEachModuleWaitsFor(t *testing.T) {
	t.Parallel()
	n, fake := newNodeOnFakeEngine(t, 0)
	n.waits.LongWait = 0
	holder := n.publishing("holder/web", 80)
	holder.Command = []string{commandStubborn}
	n.deploy(holder)
	n.converge()
	hanging, stalled := n.appContainer("hanging/web", "v"), n.appContainer("stalled/web", "v")
	hanging.Health = hangingCheck(t, 0)
	stalled.Image = stalledImage
	n.deploy(hanging, stalled, n.publishing("heir/web", 80))
	n.convergeInBackground()
	want := fmt.Sprint(map[string]string{
		"hanging": "hanging/web to become healthy", "stalled": "the download for stalled/web",
		"holder": "holder/web to stop", "heir": "another module to free port 80/tcp",
	})
	waits := func() string { return fmt.Sprint(n.host.Report(t.Context()).Waits()) }
	testenv.Eventually(t, testenv.Timeout, "the waits are "+want, func() bool { return waits() == want }, waits)

	n.deploy(hanging, n.appContainer("stalled/web", "fixed"))
	n.awaitModuleOutcome("stalled", host.OutcomeApplied)
	assertEqual(t, "containers after the stalled pull", fake.commandsOf("stalled"), "fixed")
}

func TestDeployMakesNoEngineCallForOtherModules(t *testing.T) {
	t.Parallel()
	n, fake := newNodeOnFakeEngine(t, 0)
	n.waits.Poll = time.Hour
	hanging := n.appContainer("hanging/web", "v")
	hanging.Health = hangingCheck(t, 0)
	others := []schema.Resource{hanging, n.appContainer("idle/web", "v")}

	n.deploy(slices.Concat(others, []schema.Resource{n.appContainer("shop/web", "1")})...)
	n.convergeInBackground()
	n.awaitModuleOutcome("idle", host.OutcomeApplied)
	n.awaitModuleOutcome("shop", host.OutcomeApplied)

	before := fake.countCalls(" idle")
	n.deploy(slices.Concat(others, []schema.Resource{n.appContainer("shop/web", "2")})...)
	n.awaitModuleOutcome("shop", host.OutcomeApplied)
	assertEqual(t, "containers", fake.commandsOf("shop"), "2")
	assertEqual(t, "calls for the idle module", fake.countCalls(" idle")-before, 0)
}

func TestFailedFirstDeployKeepsItsOutcomeDuringOtherDeploys(t *testing.T) {
	t.Parallel()
	n, _ := newNodeOnFakeEngine(t, 0)
	broken := n.appContainer("shop/web", commandCrash)
	n.deploy(broken)
	n.converge()
	n.deploy(broken, fileResource("other/f", "/srv/f", ""))
	assertEqual(t, "outcome after another module's deploy", n.moduleOutcome("shop"), host.OutcomeFailed)
	n.deploy(broken, fileResource("other/f", "/srv/f", ""))
	assertEqual(t, "outcome after a repeated push", n.moduleOutcome("shop"), "")
}

func TestHostUpgradeWaitsOnlyForEarlierUpdates(t *testing.T) {
	t.Parallel()
	s := newSlowNeighbour(t, newNodeOn(t, ""))
	s.waits.LongWait = 0
	program := s.archiveResource("host/program", "/var/lib/mesh/programs/host", map[string]string{"mesh-host*": "#!/bin/sh\necho 2\n"})
	run := func() <-chan error {
		ended := make(chan error, 1)
		s.running.Go(func() { ended <- s.host.RunModules(t.Context()) })
		return ended
	}
	s.mark("unhealthy")
	s.deploy(program, s.mail("1"))
	ended := run()
	eventually(t, "the upgrade waits", func() bool { return s.host.Report(t.Context()).Waits()["host"] == "the updates of other modules" })

	db, web := hangingModule(t)
	s.deploy(program, s.mail("1"), db, web)
	check(t, os.Remove(filepath.Join(s.dir, "unhealthy")))
	assertEqual(t, "end of the old binary", <-ended, host.ErrHandover)
	assertEqual(t, "outcome of mail", s.moduleOutcome("mail"), host.OutcomeApplied)
	assertEqual(t, "outcome of host", s.moduleOutcome("host"), "")

	s.config.Program = succession.Read(s.layout.State).Trial.Program
	s.restartHost()
	run()
	eventually(t, "the new binary is healthy", func() bool { return succession.Read(s.layout.State).Trial == nil })
	s.awaitModuleOutcome("host", host.OutcomeApplied)
	assertEqual(t, "outcome of slow", s.moduleOutcome("slow"), "")
}
