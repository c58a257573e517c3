package lab

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/internal/test/history"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// These tests use only the commands that the manual and Mesh's own messages give.

// dataNodes returns the machine that has both databases and the files, and the name of another.
func (l *ledgers) dataNodes() (present *lab.Machine, spare string) {
	node := l.database("journal")
	return l.machine(node), map[string]string{"m3": "m4", "m4": "m3"}[node]
}

// The node with the data is lost, and then boots while it cannot reach the broker.
func (l *ledgers) testReturningNode() {
	lost, spare := l.dataNodes()
	l.must(lost.CutPower(l.Context()))
	l.Log(l.runMesh("backup", "restore", "journal", "--to", spare, "-y"))
	l.Log(l.runMesh("backup", "restore", "shop", "--provider", "postgres@"+spare, "--only", "database", "-y"))
	l.whileWriting(func() {
		unblock := l.blockBroker(lost)
		l.must(lost.Start(l.Context()))
		booted := time.Now()
		for _, module := range history.Modules {
			l.waitFor("the node accepts a write to "+module, func() bool { return l.sendWrite(lost, module) })
		}
		time.Sleep(time.Until(booted.Add(testenv.Scale(10*time.Second, 80*time.Second)))) // a soak outlasts the host's wait for an answer
		var report schema.Report
		l.must(json.Unmarshal([]byte(l.mustRun(lost, "mesh-host", "status", "--json")), &report))
		if !slices.ContainsFunc(report.Resources, func(r schema.ResourceStatus) bool { return strings.Contains(r.Message, "data has moved off this node") }) {
			l.Errorf("resources = %+v, want some to wait because a peer has answered", report.Resources)
		}
		unblock()
		l.waitHealthy()
	})
	l.assertNoLostWrites(nil)
	for _, listing := range []string{"events --type backup.superseded", "database ls", "volume ls", "doctor"} {
		if out := l.runMesh(strings.Fields(listing)...); !strings.Contains(out, "not used since, but may be newer") || strings.Contains(out, "may have writes") {
			l.Errorf("mesh %s does not show the old copies as unused:\n%s", listing, out)
		}
	}
	if count := l.followAdvice("databases.superseded", "volumes.superseded"); count != 3 {
		l.Errorf("mesh doctor named %d superseded copies, want two databases and a volume", count)
	}
	if left := l.mustRun(lost, "sh", "-c", `docker volume ls -q | grep journal
docker exec -u postgres mesh.$(hostname).postgres.server psql -Atc "SELECT datname FROM pg_database WHERE datname IN ('shop', 'journal')"`); left != "" {
		l.Errorf("the node still has %s", left)
	}
}

func (l *ledgers) testRestoredMesh() {
	_, spare := l.dataNodes()
	restoreMesh := l.backUpMesh()
	l.whileWriting(func() {
		l.runMesh("move", "journal", "--to", spare, "--provider", "postgres@"+spare, "-y")
		l.runMesh("move", "shop", "--provider", "postgres@"+spare, "-y")
		restoreMesh()
		l.runMesh("build", "--behind")
		l.waitFor("the nodes have reported", func() bool {
			out, _ := l.tryRun(l.m1, "mesh", "plan")
			return !strings.Contains(out, "has not reported")
		})
		l.assertMeshFails("mesh backup adopt", "push", "--behind", "--yes")
		if count := l.followAdvice("backup.ahead"); count != 2 {
			l.Errorf("mesh doctor named %d modules whose data has moved, want 2", count)
		}
		l.Log(l.runMesh("push", "--behind", "--yes"))
		l.waitHealthy()
	})
	l.assertNoLostWrites(nil)
	if got := append(l.replicaNodes("journal"), l.database("journal"), l.database("shop")); !slices.Equal(got, []string{spare, spare, spare}) {
		l.Errorf("journal and the databases are on %s, want all on %s", got, spare)
	}
}

func (l *ledgers) waitServes(version int, nodes ...string) {
	l.Helper()
	for _, node := range nodes {
		l.waitFor(node+" serves the version", func() bool {
			r, _ := l.request(l.machine(node), "shop", "/", "")
			return r.Node == node && r.version() == version
		})
	}
}

func (l *ledgers) testFullDisk() {
	l.whileWriting(func() {
		previous, next := l.replica(l.m2, shopHost).version(), l.commitVersion("shop", "good")
		free := l.fillDisk(l.machine("m4"))
		// To fit a restore point, the host would delete earlier ones, and the disk would no longer be full.
		l.assertMeshFails("no space left on device", "deploy", "shop", "--no-backup", "-y")
		l.waitServes(previous, "m2", "m3", "m4")
		if out, _ := l.tryRun(l.m1, "mesh", "doctor"); !strings.Contains(out, "m4") || !strings.Contains(out, "disk") {
			l.Errorf("mesh doctor does not name the disk of m4:\n%s", out)
		}
		free()
		l.waitHealthy()
		l.Log(l.runMesh("deploy", "shop", "--retry", "-y"))
		l.waitServes(next, "m2", "m3", "m4")
	})
	l.assertNoLostWrites(nil)
}

// The engine of m4 hangs, so its host still reports, but its step never ends.
func (l *ledgers) testCancellation() {
	l.whileWriting(func() {
		previous, next, stuck := l.replica(l.m2, shopHost).version(), l.commitVersion("shop", "good"), l.machine("m4")
		l.runMesh("deploy", "shop", "--detach", "-y")
		l.waitServes(next, "m2") // a deploy changes nothing until each node has listed its files outside volumes
		l.must(stuck.Signal(l.Context(), "STOP", "dockerd"))
		defer func() { l.must(stuck.Signal(context.Background(), "CONT", "dockerd")) }()
		l.waitServes(next, "m3")
		cancelled := time.Now()
		cancel := l.startMeshCommand("deploy", "shop", "--cancel", "-y")
		l.waitServes(previous, "m2", "m3")
		l.Logf("the healthy replicas were restored %.0f s after the cancellation", time.Since(cancelled).Seconds())
		l.must(stuck.Signal(l.Context(), "CONT", "dockerd"))
		l.Log(<-cancel.done, &cancel.out)
		l.waitServes(previous, "m4")
	})
	l.waitHealthy()
	l.assertNoLostWrites(nil)
}

func (l *ledgers) isStopped(module string) bool {
	var status api.Status
	l.query(&status, "status")
	return slices.ContainsFunc(status.Health, func(h api.ModuleHealth) bool { return h.Module == module && h.State == api.ModuleStopped })
}
