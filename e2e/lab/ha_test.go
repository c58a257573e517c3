//go:build ha

package lab

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/reconcile/api"
)

// slowModules take long enough to build that a machine can lose power meanwhile. There is one for each builder.
var slowModules = []string{"slow-a", "slow-b", "slow-c"}

// The control plane and the shop's replicas run on m1, m2 and m3. The CLI and the shop's database are on m4.
func TestHAControlPlaneSurvivesLossOfAnyMachine(t *testing.T) {
	s := clusterFleet(t).newShop()
	s.runMesh("assign", "postgres", "--node", "m4")
	s.runMesh("place", "shop", "--replicas", "3", "--exclude", "m4")
	t.Log(s.runMesh("deploy", "shop", "-y"))
	for _, m := range s.lab.ClusterMembers() {
		if !t.Run(m.Name, func(t *testing.T) { s.TB = t; s.testLossOf(m) }) {
			break // the next round needs a whole cluster
		}
	}
}

func clusterFleet(t *testing.T) fleet {
	t.Helper()
	l, err := lab.Open(os.Getenv("MESH_TEST_LAB"))
	if os.Getenv("MESH_TEST_LAB") == "" {
		l, err = lab.Up(t.Context(), lab.Config{Name: fmt.Sprintf("ha-%d", os.Getpid()), Machines: 4, Checkout: "../..", Owned: true, Out: t.Output()})
		shared.Lab = l // removed after the tests
		if err == nil {
			err = l.InstallClusterMesh(t.Context())
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	f := newFleet(t, l)
	f.runMesh("node", "ls") // adds the new controllers to the context file
	f.operator = f.machine("m4")
	f.mustRun(f.operator, "mkdir", "-p", "/srv/mesh")
	f.mustRun(f.operator, "install", "-m", "600", "/dev/null", "/srv/mesh/operator.json")
	f.must(os.WriteFile(f.operator.Path("/srv/mesh/operator.json"), []byte(f.mustRun(f.m1, "cat", "/srv/mesh/operator.json")), 0o600))
	return f
}

func (s shop) testLossOf(victim *lab.Machine) {
	survivors := s
	survivors.nodes = slices.DeleteFunc(slices.Clone(s.nodes), func(m *lab.Machine) bool { return m.Name == victim.Name })
	s.makeDatabasePrimary(victim)
	var latest string
	survivors.underLoad(func() {
		survivors.powerOffDuringWork(victim)
		latest = s.commit("main", "without-"+victim.Name)
		s.Log(s.runMesh("deploy", "shop", "-y"))
		survivors.assertServes(latest)

		s.must(victim.Start(s.Context()))
		s.must(s.lab.WaitForCluster(s.Context()))
		s.waitFor(victim.Name+" catches up", func() bool {
			r, _ := s.tryReplica(victim, shopHost)
			return r.Node == victim.Name && r.Release == latest && s.builderConnected(victim)
		})
	})
	s.assertServes(latest)
	s.runMesh("audit", "verify")
}

// makeDatabasePrimary moves PostgreSQL's primary to m, so that losing m also takes a database failover.
func (f fleet) makeDatabasePrimary(m *lab.Machine) {
	f.waitFor(m.Name+" is the database primary", func() bool {
		_, err := f.tryRun(m, "sh", "-c", `curl -fs "http://$0:8008/primary" && exit
patronictl -c /srv/patroni/patroni.yml switchover --force; exit 1`, m.Address)
		f.must(f.lab.WaitForCluster(f.Context()))
		return err == nil
	})
	f.waitFor("the mesh accepts changes", func() bool { _, err := f.tryRun(f.operator, "mesh", "push", "m4", "-y"); return err == nil })
}

// powerOffDuringWork cuts the victim's power while builds, a deploy and a stream of small changes are under way,
// and checks that each of them takes effect once.
func (s shop) powerOffDuringWork(victim *lab.Machine) {
	previous, next := s.replica(s.nodes[0], shopHost).Release, s.commitSlowModules()
	s.runMesh("build", "shop")
	since := time.Now()
	build := s.startMeshCommand(append([]string{"build"}, slowModules...)...)
	s.waitFor("a build runs on "+victim.Name, func() bool {
		return slices.ContainsFunc(s.buildsSince(since), func(b api.Build) bool { return b.Builder == victim.Name })
	})
	labels := s.startLabelling(victim.Name)
	var release api.Release
	s.runMeshJSON(&release, "deploy", "shop", "--no-build", "--detach", "-y")
	s.waitFor("the migration starts", func() bool { return s.migrationRuns(next) != "0" })

	poweredOff := time.Now()
	s.must(victim.CutPower(s.Context()))
	s.waitFor("the CLI reaches a node", func() bool {
		_, err := s.tryRun(s.operator, "mesh", "logs", "postgres", "--node", "m4", "--tail", "1", "--timeout", "10s")
		return err == nil && labels.acknowledgedSince(poweredOff)
	})
	s.Logf("the CLI made a change and read a node's log %.0f s after %s lost power", time.Since(poweredOff).Seconds(), victim.Name)
	labels.stopAndCheck()

	s.awaitCommand("the builds", build)
	builds := s.buildsSince(since)
	if len(builds) != len(slowModules) || slices.ContainsFunc(builds, func(b api.Build) bool { return b.Digest == "" }) {
		s.Errorf("builds = %+v, want one successful build of each of %v", builds, slowModules)
	}
	s.waitFor("the release ends", func() bool {
		s.runMeshJSON(&release, "call", "releases/watch", fmt.Sprintf(`{"id": %d, "after": %d}`, release.ID, release.Revision))
		return release.Done()
	})
	s.Logf("the interrupted release: %s %s", release.State, release.Message)
	if release.State == api.ReleaseSucceeded {
		s.assertServes(next)
		return
	}
	if !strings.Contains(release.Message, victim.Name) {
		s.Errorf("the release failed, but not because it needed %s", victim.Name)
	}
	s.assertServes(previous)
	if runs := s.migrationRuns(next); runs != "1" {
		s.Errorf("the interrupted migration ran %s times, want once", runs)
	}
}

// commitSlowModules commits new versions of the slow modules and a release of the shop, whose name it returns.
func (s shop) commitSlowModules() string {
	for _, name := range slowModules {
		s.write(name+"/module.json", fmt.Sprintf(`{"name": %q, "artifacts": {"app": {"kind": "image", "dockerfile": "Dockerfile"}}}`, name))
		s.write(name+"/Dockerfile", fmt.Sprintf("FROM busybox:1.35\nRUN sleep 20 && echo %s %d >/built\n", name, time.Now().UnixMilli()))
	}
	release := s.commit("main", "slow-migration")
	s.runMesh("repo", "refresh", s.url)
	return release
}

// buildsSince returns the builds of the slow modules that were requested after a time.
func (f fleet) buildsSince(since time.Time) []api.Build {
	var listed api.BuildListOut
	f.runMeshJSON(&listed, "builds")
	return slices.DeleteFunc(listed.Builds, func(b api.Build) bool { return !slices.Contains(slowModules, b.Path) || b.Requested.Before(since) })
}
