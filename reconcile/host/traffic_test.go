package host_test

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/mesh-control/mesh/internal/build/staticsite"
	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

func TestSoakReleasesAndRotationsDropNoRequest(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.mustApply(s.with(s.server("first", "healthy"))...)
	defer s.startLoad()()
	server := s.server("${secret.key}", "healthy")
	for round, more := 0, testenv.Soaking(t, 2); more(round); round++ {
		key := fmt.Sprint("key-", round)
		server.Secrets = map[string]schema.Sealed{"secret.key": *s.sealSecret("shop", "secret.key", key)}
		s.mustApply(s.with(server)...)
		s.assertSettled(key)
	}
	renamed := s.server("renamed", "healthy")
	renamed.ID = "shop/web"
	s.mustApply(s.with(renamed)...)
	s.assertSettled("renamed")
}

func TestLongBadReleasesGetNoRequest(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.mustApply(s.with(s.server("1", "healthy"))...)
	before := s.inspectContainer(siteServer)
	defer s.startLoad()()
	crashing, brief, wrongPort := s.server("bad", "healthy"), s.server("bad", "brief"), s.server("bad", "healthy")
	crashing.Command, brief.Health = []string{"exit", "3"}, nil
	wrongPort.Routes[0].Port, wrongPort.Health = 3001, &schema.Health{Window: 1}
	s.applyExpecting(host.OutcomeRolledBack, "keeps restarting", s.with(crashing)...)
	s.applyExpecting(host.OutcomeRolledBack, "not healthy", s.with(s.server("bad", "unhealthy"))...)
	s.applyExpecting(host.OutcomeRolledBack, "shop/server: process", s.with(expectExit(brief))...)
	s.applyExpecting(host.OutcomeRolledBack, "must listen on 0.0.0.0:3001", s.with(wrongPort)...)
	worker := expectExit(s.appContainer("shop/worker", "exit", "3"))
	s.applyExpecting(host.OutcomeRolledBack, "shop/worker", s.with(s.server("bad", "healthy"), worker)...)
	s.assertSettled("1")
	assertEqual(t, "start of the working container", s.inspectContainer(siteServer).Started, before.Started)
	assertEqual(t, "repairs", string(s.host.Report(t.Context()).Inventory[schema.InventoryRepairs]), "")
}

func TestLongKilledHostDropsNoRequest(t *testing.T) {
	t.Parallel()
	volume := []schema.Mount{{Volume: "data", Target: "/data"}}
	rollback := []host.Point{host.PointStarted, host.PointRollingBack, host.PointRolledBack}
	for name, c := range map[string]struct {
		points []host.Point
		mounts []schema.Mount
		bad    bool
	}{
		"before the switch":   {points: []host.Point{host.PointAccepted, host.PointCreated, host.PointSetAside, host.PointStarted}},
		"after the switch":    {points: []host.Point{host.PointSwitched, host.PointProved, host.PointCommitted, host.PointDrained}},
		"rollback":            {points: rollback, bad: true},
		"stop first":          {points: []host.Point{host.PointDrained, host.PointSetAside, host.PointStarted}, mounts: volume},
		"stop first rollback": {points: rollback, mounts: volume, bad: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t)
			release := func(version, behaviour string) []schema.Resource {
				server := s.server(version, behaviour)
				server.Mounts = c.mounts
				return s.with(server)
			}
			s.mustApply(release("1", "healthy")...)
			defer s.startLoad()()
			for _, point := range c.points {
				next, outcome, version := release(string(point), "healthy"), host.OutcomeApplied, string(point)
				if c.bad {
					next, outcome, version = release("bad", "unhealthy"), host.OutcomeRolledBack, "1"
				}
				s.crashHostDuringApply(point, s.nextDeclaration(next...))
				if point == host.PointStarted {
					assertEqual(t, "the old container runs", s.inspectContainer(siteServer+".previous").Running(), c.mounts == nil)
				}
				if c.mounts == nil {
					assertEqual(t, "ready at "+string(point), s.host.Observe(t.Context()).ReadyModules()["shop"], true)
				}
				s.resumeExpecting(outcome)
				s.assertSettled(version)
			}
		})
	}
}

func TestLongSupersededReleaseSwitchesBack(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.mustApply(s.with(s.server("1", "healthy"))...)
	defer s.startLoad()()
	s.crashHostDuringApply(host.PointSwitched, s.nextDeclaration(s.with(s.server("2", "healthy"))...))
	assertEqual(t, "version after the switch", s.response(), "2")
	s.applyExpecting(host.OutcomeRolledBack, "not healthy", s.with(s.server("bad", "unhealthy"))...)
	s.assertSettled("1")
}

func TestLongIngressUpgradeDropsNoRequest(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	server := s.server("1", "healthy")
	s.mustApply(s.with(server)...)
	defer s.startLoad()()
	for _, point := range []host.Point{host.PointHeld, host.PointRecorded, host.PointService} {
		before := findProcessID(t, s.localPath(ingressProgram))
		s.buildIngress(string(point))
		s.crashHostDuringApply(point, s.nextDeclaration(s.with(server)...))
		s.resumeExpecting(host.OutcomeApplied)
		s.assertSettled("1")
		if findProcessID(t, s.localPath(ingressProgram)) == before {
			t.Errorf("after a kill at %s, the old ingress still runs", point)
		}
	}
	// This successor never listens. Its predecessor must not pass the health check for it.
	s.ingress.Exec, s.ingress.Args, s.ingress.Health.Window = "/bin/sleep", []string{"3600"}, 2
	s.applyExpecting(host.OutcomeRolledBack, "not healthy", s.with(server)...)
	s.assertSettled("1")
}

func TestLongBackendFollowsItsContainer(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	server := s.server("1", "healthy")
	server.Health.Interval = 1
	s.mustApply(s.with(server)...)
	id := s.inspectContainer(siteServer).ID
	controller := s.connectToBroker(testenv.Broker(t))
	awaitResponse := func(prefix string) {
		t.Helper()
		eventually(t, "the response is "+prefix, func() bool { return strings.HasPrefix(s.response(), prefix) })
	}
	callContainer := func(path string) { httpGet(t, "http://"+s.inspectContainer(siteServer).Address+":3000"+path) }

	t.Log("the engine restarts the container while the host is down, as at boot")
	check(t, s.engine.Restart(t.Context(), id))
	defer s.runHost()()
	awaitResponse("1")

	t.Log("the container becomes unhealthy and recovers")
	callContainer("/break")
	awaitResponse("503")
	eventually(t, "the module is not ready", func() bool { return !controller.lastReport().ReadyModules()["shop"] })
	callContainer("/recover")
	awaitResponse("1")

	t.Log("an operator restarts it under load")
	stopLoad, before := s.startLoad(), s.inspectContainer(siteServer).Started
	defer stopLoad()
	controller.sendCommand("restart", command.Restart, command.RestartIn{Resources: []string{siteServer}})
	eventually(t, "the container has restarted", func() bool { return s.inspectContainer(siteServer).Started.After(before) })
	stopLoad()

	t.Log("the backends are damaged, and restart-after is added")
	check(t, os.WriteFile(filepath.Join(s.localPath(control.Dir), control.BackendsFile), []byte("{"), 0o600))
	server.Health.RestartAfter = 2
	controller.push(s.nextDeclaration(s.with(server)...))
	eventually(t, "the push is applied", func() bool { return controller.lastReport().Applied == s.gen })
	awaitResponse("1")
	callContainer("/break")
	eventually(t, "the restart is reported", func() bool {
		return strings.Contains(string(controller.lastReport().Inventory[schema.InventoryRepairs]), "restart-after is 2")
	})
	awaitResponse("1")

	controller.push(s.nextDeclaration(s.with()...))
	awaitResponse("404")
}

func TestLongServerOnOneOfTwoNetworksIsReachableAfterEachStart(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	for _, version := range []string{"1", "22"} { // each listens on another network
		server := s.server(version, "one-network")
		server.Networks = []string{"frontend", "backend"}
		if version == "22" {
			server.Health = nil // only the route's port is checked
		}
		s.mustApply(s.with(server)...)
		s.assertSettled(version)
	}
	s.closeHost()
	defer s.runHost()()
	for restarts := 1; restarts <= 2; restarts++ {
		_, err := s.post(&http.Transport{DisableKeepAlives: true}, "/crash")
		check(t, err)
		eventually(t, "the engine restarts the container", func() bool { return s.inspectContainer(siteServer).Restarts == restarts })
		eventually(t, "the site responds", func() bool { return s.response() == "22" })
	}
}

func TestLongReleaseDoesNotWaitForTheOldStaticServer(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.useImageWith("1", map[string]string{staticsite.Program + "*": appBinary(t)})
	version := func(name string) []schema.Resource {
		server := s.server(name, "healthy")
		server.Entrypoint = []string{"/" + staticsite.Program}
		server.StopSignal = "SIGWINCH" // which it ignores
		server.StopTimeout = 3600
		return s.with(server)
	}
	s.mustApply(version("1")...)
	old := s.inspectContainer(siteServer)
	s.deploy(version("2")...)
	s.convergeInBackground()
	s.awaitModuleOutcome("shop", host.OutcomeApplied)
	assertEqual(t, "serving version", s.response(), "2")
	assertEqual(t, "module is ready", s.host.Report(t.Context()).ReadyModules()["shop"], true)
	for _, status := range s.host.Report(t.Context()).Resources {
		assertEqual(t, status.ID+" is ready", status.Ready(), true)
	}

	check(t, syscall.Kill(old.PID, syscall.SIGTERM))
	eventually(t, "the old container is removed", func() bool {
		_, err := s.engine.Inspect(t.Context(), old.ID)
		return errors.Is(err, engine.ErrNotFound)
	})
	check(t, s.engine.Remove(t.Context(), s.inspectContainer(siteServer).ID))
}
