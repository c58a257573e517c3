package lab

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// The subtests share one deployment, which takes longer to create than most of them take to run.
func TestSoakReplicatedApplication(t *testing.T) {
	s := deployShop(t, "3")
	s.runMesh("build", "worker")
	s.runMesh("place", "worker", "--replicas", "1", "--exclude", "m3", "--share", "postgresql=shop")
	s.runMesh("deploy", "worker", "-y")
	t.Cleanup(func() { s.remove("worker") })

	s.run(t, "shared database and secret", shop.testSharedState)
	s.run(t, "releases with three replicas", shop.testReleases)
	s.run(t, "failed migration", shop.testFailedMigration)
	s.run(t, "password rotation", shop.testRotation)
	s.run(t, "ingress upgrade", shop.testIngressUpgrade)
	s.run(t, "kill during a release", shop.testKills)
	s.run(t, "reboot without the control plane", shop.testReboot)
	s.run(t, "drain", shop.testDrain)
	s.run(t, "heal", shop.testHeal)
	s.runMesh("scale", "shop", "1", "-y")
	s.run(t, "releases with one replica", shop.testReleases)
	s.run(t, "environments", shop.testEnvironments)
}

func (s shop) testSharedState() {
	first := s.replica(s.m1, shopHost)
	s.assertServes(first.Release)
	for _, m := range s.nodes[1:] {
		r := s.replica(m, shopHost)
		if r.Node != m.Name || r.CookieKey == "" || r.CookieKey != first.CookieKey || r.DatabaseURL == first.DatabaseURL {
			s.Errorf("%s serves %+v, want a local replica with its own login and the cookie key of %+v", m.Name, r, first)
		}
	}
	s.sql(s.m1, shopHost, "CREATE TABLE stock AS SELECT 1 AS id")
	s.sql(s.m3, shopHost, "ALTER TABLE stock ADD name text DEFAULT 'pear'")
	if got := s.sql(s.m1, workerHost, "SELECT name FROM stock; DROP TABLE stock"); got != "pear" {
		s.Errorf("the worker reads %q, want pear", got)
	}
	s.waitReadyReplicas("3/3")
}

var runningRelease = regexp.MustCompile(`shop v\d+: running`)

// waitReadyReplicas waits until `mesh status` shows the given count and no running release. The controller learns
// of a change on a node only from the node's next report.
func (s shop) waitReadyReplicas(count string) {
	s.Helper()
	var status string
	testenv.Eventually(s, waitTimeout, "status shows "+count+" ready and no running release", func() bool {
		status = s.runMesh("status", "shop")
		return strings.Contains(status, count+" ready") && !runningRelease.MatchString(status)
	}, func() string { return status })
}

func (s shop) testReleases() {
	s.openWebSocket()
	s.underLoad(func() {
		var previous string
		for range testenv.Scale(1, 20) {
			previous = s.commit("main", "good")
			s.runMesh("deploy", "shop", "-y")
			s.assertServes(previous)
		}
		current := s.commit("main", "good")
		s.runMesh("deploy", "shop", "--batch", "100%", "-y")
		s.assertServes(current)
		s.commit("main", "crash")
		s.assertMeshFails("this release crashes", "deploy", "shop", "--batch", "100%", "-y")
		s.assertServes(current)
		for kind, cause := range map[string]string{"crash": "this release crashes", "unhealthy": "500"} {
			s.commit("main", kind)
			s.assertMeshFails(cause, "deploy", "shop", "-y")
			s.assertServes(current)
		}
		s.assertMeshFails("--retry", "deploy", "shop", "-y")
		s.Log(s.runMesh("rollback", "shop", "-y"))
		s.assertServes(previous)
	})
}

func (s shop) shopContainers() []string {
	return slices.Concat(s.containerIDs(s.m1, "shop"), s.containerIDs(s.m2, "shop"), s.containerIDs(s.m3, "shop"))
}

func (s shop) testFailedMigration() {
	before := s.shopContainers()
	s.commit("main", "bad-migration")
	s.assertMeshFails("this migration fails", "deploy", "shop", "-y")
	if after := s.shopContainers(); !slices.Equal(after, before) {
		s.Errorf("containers = %v, want the same as before: %v", after, before)
	}
	fixed := s.commit("main", "good")
	s.runMesh("deploy", "shop", "-y")
	s.assertServes(fixed)
}

func (s shop) testRotation() {
	before := s.replica(s.m3, shopHost)
	s.underLoad(func() {
		s.Log(s.runMesh("secret", "rotate", "shop", "postgresql", "-y"))
		s.Log(s.runMesh("deploy", "shop", "-y"))
	})
	s.assertServes(before.Release)
	s.waitFor("the old password is refused", func() bool { return !s.canLogIn(before.DatabaseURL) })
	if !s.canLogIn(s.replica(s.m3, shopHost).DatabaseURL) {
		s.Error("the new password is refused")
	}
}

func (s shop) canLogIn(databaseURL string) bool {
	_, err := s.tryRun(s.m1, "psql", databaseURL, "-c", "SELECT 1")
	return err == nil
}

func (s shop) testIngressUpgrade() {
	before := s.mustRun(s.m3, "pgrep", "-ox", "mesh-ingress") // the oldest, because its health check has the same name
	s.underLoad(func() {
		for _, m := range s.nodes {
			s.runMesh("assign", "ingress", "--node", m.Name, "--set", "trusted-proxies=192.0.2.0/24")
		}
		s.Log(s.runMesh("deploy", "ingress", "-y"))
		s.waitFor("the old ingress exits", func() bool { _, err := s.tryRun(s.m3, "ps", "-p", before); return err != nil })
	})
}

func (s shop) testDrain() {
	s.underLoad(func() {
		s.Log(s.runMesh("node", "drain", "m3", "-y"))
		s.assertForwards()
		s.Log(s.runMesh("node", "uncordon", "m3", "-y"))
		if got := s.replica(s.m3, shopHost).Node; got != "m3" {
			s.Errorf("after uncordon, m3 forwards to %s, want a local replica", got)
		}

		// With two replicas, the drained one has a node to move to.
		s.placeOnM2AndM3()
		s.Log(s.runMesh("node", "drain", "m3", "-y"))
		s.assertForwards()
		if got := s.replica(s.m1, shopHost).Node; got != "m1" {
			s.Errorf("m1 forwards to %s, want the moved replica", got)
		}
		s.runMesh("node", "uncordon", "m3", "-y")
	})
}

// assertForwards checks that m3 serves the shop without a replica of its own.
func (s shop) assertForwards() {
	s.Helper()
	if ids := s.containerIDs(s.m3, "shop"); len(ids) > 0 || s.replica(s.m3, shopHost).Node == "m3" {
		s.Errorf("m3 still has a replica: %v", ids)
	}
}

// placeOnM2AndM3 runs two replicas, and leaves m1 free for one of them to move to.
func (s shop) placeOnM2AndM3() {
	s.Helper()
	s.runMesh("place", "shop", "--replicas", "2", "--exclude", "m1")
	s.runMesh("scale", "shop", "2", "-y")
	s.runMesh("place", "shop", "--exclude", "")
}
