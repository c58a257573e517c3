package lab

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
)

// testKills kills the controller, and separately the step's host, at each step of a release: the migration and
// the three replicas. Outside `make soak`, it kills them only during the migration.
func (s shop) testKills() {
	for step := range testenv.Scale(1, 4) {
		s.releaseWithFault(step, func(*lab.Machine) { s.killController() })
		s.releaseWithFault(step, s.killAndRestartHost)
	}
}

func (f fleet) killController() {
	f.mustRun(f.m1, "sh", "-c", `kill -9 $(docker inspect -f '{{.State.Pid}}' "$0")`, f.containerIDs(f.m1, "controller")[0])
}

func (s shop) killAndRestartHost(m *lab.Machine) {
	s.must(m.Signal(s.Context(), "KILL", "mesh-host"))
	start := "mesh-host run --detach"
	if m.Name == s.m1.Name {
		start = "/srv/mesh/programs/" + start + " --root /srv/mesh/node"
	}
	s.waitFor("the host starts", func() bool { _, err := s.tryRun(m, "sh", "-c", start); return err == nil })
}

// releaseWithFault starts a release without a CLI attached, and injects a fault once the given step has started.
func (s shop) releaseWithFault(step int, inject func(*lab.Machine)) {
	previous, next := s.replica(s.m1, shopHost).Release, s.commit("main", "slow-migration")
	var release api.Release
	s.runMeshJSON(&release, "deploy", "shop", "--detach", "-y")
	follow := func(description string, reached func(api.Release) bool) {
		s.waitFor(description, func() bool {
			s.runMeshJSON(&release, "call", "releases/watch", fmt.Sprintf(`{"id": %d, "after": %d}`, release.ID, release.Revision))
			return reached(release)
		})
	}
	follow("the step starts", func(r api.Release) bool { return len(r.Steps) > step && r.Steps[step].State != api.StepPending })
	s.waitFor("the migration starts", func() bool { return s.migrationRuns(next) != "0" })
	s.underLoad(func() {
		inject(s.machine(release.Steps[step].Node))
		s.waitFor("the controller responds", func() bool { _, err := s.tryRun(s.m1, "mesh", "node", "ls"); return err == nil })
		follow("the release ends", api.Release.Done)
	})
	s.Logf("killed at %q: %s", release.Steps[step], release.State)
	if release.State == api.ReleaseSucceeded {
		s.assertServes(next)
		return
	}
	s.assertServes(previous)
	if runs := s.migrationRuns(next); runs != "1" {
		s.Errorf("the interrupted migration ran %s times, want once", runs)
	}
}

func (s shop) testReboot() {
	s.must(s.m1.Cut(s.Context()))
	s.reconnectOnCleanup(s.m1)
	s.must(s.m3.Kill())
	s.must(s.m3.Start(s.Context()))
	s.waitServedLocally(s.m3)

	s.must(s.m1.Heal(s.Context()))
	s.waitNewReports() // the next subtest's releases need every node to be reachable
}

func (s shop) waitServedLocally(m *lab.Machine) {
	s.Helper()
	s.waitFor(m.Name+" serves its own replica", func() bool { r, _ := s.tryReplica(m, shopHost); return r.Node == m.Name })
}

func (s shop) testHeal() {
	s.placeOnM2AndM3()
	s.runMesh("place", "shop", "--heal")
	deployed := s.replica(s.m1, shopHost).Release
	s.commit("main", "unpushed")
	s.runMesh("build", "shop")
	s.runMesh("assign", "slow", "--node", "m1")
	s.Cleanup(func() {
		s.must(s.m3.Start(context.Background()))
		s.runMesh("unassign", "slow", "--node", "m1", "-y")
		s.runMesh("place", "shop", "--heal=false")
	})

	poweredOff := time.Now()
	s.must(s.m3.Kill())
	s.waitServedLocally(s.m1)
	s.Logf("the replica serves on m1 %.0f s after m3 lost power", time.Since(poweredOff).Seconds())
	if ids := s.containerIDs(s.m1, "slow"); len(ids) > 0 {
		s.Errorf("healing started an unpushed module: %v", ids)
	}

	s.must(s.m3.Start(s.Context()))
	s.waitFor("m3 removes its copy and forwards", func() bool {
		r, _ := s.tryReplica(s.m3, shopHost)
		return slices.Contains([]string{"m1", "m2"}, r.Node) && len(s.containerIDs(s.m3, "shop")) == 0
	})
	s.assertServes(deployed)
	s.waitReadyReplicas("2/2")
}
