package main

import (
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/views"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestLongDeployScaleStopAndRollBackOneModule(t *testing.T) {
	m := newShopMesh(t)
	m.run("assign", "other", "--node", "n2").wantExit(exitDone)
	m.run("deploy", "shopp", "-y").wantExit(exitFailed).wantStderr("there is no module shopp")
	m.run("stop", "shopp", "-y").wantExit(exitFailed).wantStderr("shopp")
	m.run("scale", "other", "2", "-y").wantExit(exitFailed).wantStderr("assigned to n2 directly")
	m.run("deploy", "shop", "--where", "zone=none", "-y").wantExit(exitBlocked).wantStderr("no node fits")
	m.run("deploy", "shop", "--replicas", "3").wantExit(exitUsage).wantStdout("prepare db on n1", "deploy shop on n3", "shop/run")
	m.run("status", "shop").wantExit(exitDone).wantStdout("0/0 ready", "no replicas")

	m.change("deploy shop --replicas 3", "n1=1 n2=1 n3=1").wantStdout("succeeded")
	m.change("deploy shop", "n1=1 n2=1 n3=1").wantStdout("shop is up to date")
	m.run("status").wantExit(exitDone).wantStdout("3/3", "0/1")
	m.Hold(shopBuild("2"))
	m.run("plan", "shop", "--exit-code").wantExit(exitBehind).wantStdout("recreate")
	m.run("deploy", "shop", "-y", "--detach").wantExit(exitDone)
	m.change("deploy shop", "n1=2 n2=2 n3=2").wantStdout("shop is up to date")
	m.change("rollback shop", "n1=1 n2=1 n3=1")
	m.run("plan").wantExit(exitDone) // waits until the nodes are composed
	m.run("status").wantExit(exitDone).wantStdout("3/3    "+cli.ShortID(shopBuild("1").Digest), "on n1, n2, n3 rolled back")
	m.run("rollback", "shop", "-y").wantExit(exitFailed).wantStderr("already rolled back", "--to")

	m.Hold(shopBuild("3"))
	m.run("scale", "shop", "1", "-y").wantExit(exitDone)
	m.run("status", "shop").wantExit(exitDone).wantStdout("1/1 ready")
	m.run("scale", "shop", "4", "-y").wantExit(exitBlocked).wantStderr("no node for 1 of 4 replicas")
	m.change("scale shop 3", "n1=1 n2=1 n3=1")
	m.change("deploy shop --keep-build --replicas 4", "n1=1 n2=1 n3=1").wantStdout("no node for 1 of 4 replicas")
	m.change("stop shop", "").wantStdout("1. stop shop on n1").wantStderr("stop shop on n3: done")
	m.run("status", "shop").wantExit(exitDone).wantStdout("shop: stopped, 0/0 ready")
	for _, line := range []string{"exec shop -- ls", "restart shop -y", "run shop/tick"} {
		m.run(strings.Fields(line)...).wantExit(exitFailed).wantStderr("module shop is stopped", "mesh start shop")
	}
	m.change("start shop", "n1=1 n2=1 n3=1").wantStdout("start shop on n1")
	m.run("history", "shop").wantExit(exitDone).wantStdout("rollback", "scale to 3", "stop")
	m.run("history", "n1").wantExit(exitDone).wantStdout("GENERATION")
	m.run("status", "n1", "--module").wantExit(exitFailed).wantStderr("there is no module n1")
	if changes := m.takeChanges(); strings.Contains(changes, "other/") {
		t.Errorf("changes = %s, want none to the unpushed module", changes)
	}
	m.change("scale shop 0", "")
	m.change("push --behind", "")
	m.change("start shop", "n1=3 n2=3 n3=3")
	m.run("status", "shop").wantExit(exitDone).wantStdout("degraded, 3/4 ready")
}

func TestLongDrainStartsReplacementBeforeRemovingReplica(t *testing.T) {
	m := newShopMesh(t)
	m.change("deploy shop --exclude n1,n3", "n2=1")
	m.run("place", "shop", "--exclude", "n1").wantExit(exitDone)
	m.Hold(shopBuild("2"))
	m.takeChanges()
	m.change("node drain n2", "n3=1")
	const want = "n1 +db/grant.sql.shop.n3, n3 +shop/run, n2 -shop/run, n1 -db/grant.sql.shop.n2"
	if got := m.takeChanges(); got != want {
		t.Errorf("changes = %s, want %s", got, want)
	}
	m.change("node uncordon n2", "n3=1")

	m.locked(func() { m.broken = "n2" })
	for range 2 {
		m.run("node", "drain", "n3", "-y", "--timeout=2m").wantExit(exitPartly).wantStderr("exited with code 1", "mesh node drain n3 resumes")
		if got := m.versions(); got != "n3=1" {
			t.Fatalf("versions after a failed drain = %q, want n3=1", got)
		}
	}
	m.locked(func() { m.broken = "" })
	m.change("node drain n3", "n2=1")

	m.change("node drain n2", "") // no other node is left
	m.change("node uncordon n2", "n2=1")
}

func TestLongHealDeploysRunningVersionAndCleansUpReturningNode(t *testing.T) {
	m := newShopMesh(t)
	m.change("deploy shop --exclude n1,n3 --heal", "n2=1")
	m.run("place", "shop", "--exclude", "n1").wantExit(exitDone)
	m.Hold(shopBuild("2"))
	m.run("assign", "other", "--node", "n1", "--node", "n2", "--node", "n3").wantExit(exitDone)
	m.run("assign", "shop", "--node", "n1").wantExit(exitDone)

	m.locked(func() { m.off = "n2" })
	m.execSQL(`
UPDATE mesh.reports SET received_at = now() - CASE node WHEN 'n2' THEN interval '40 s' ELSE '0' END;
UPDATE mesh.node_health SET resumed_at = NULL, heard = now() - CASE node WHEN 'n2' THEN interval '40 s' ELSE '0' END`)
	var powerOn func()
	reconciletest.Until(t, "the removal is sent to n2", func() bool { m.locked(func() { powerOn = m.missed }); return powerOn != nil })
	m.run("status", "shop").wantExit(exitDone).wantStdout("1/2 ready", "unreachable", "heal policy: on")
	m.locked(func() { m.off = "" })
	powerOn()
	if got, changes := m.versions(), m.takeChanges(); got != "n3=1" || strings.Contains(changes, "other/") {
		t.Errorf("versions = %q after %s, want n3=1 and no change to the unpushed module", got, changes)
	}
}

func TestDeployPrintsBuildAndFailedJobLog(t *testing.T) {
	t.Parallel()
	always := func(document any) func(int) (int, any) {
		return func(int) (int, any) { return http.StatusOK, document }
	}
	builds := []api.Build{{ID: "b", Module: "shop", State: "built", Ended: time.Now()}}
	steps := []api.ReleaseStep{{Kind: api.StepJob, Node: "n1", Job: "shop/migrate", State: api.StepFailed, Run: "r"}}
	m := stubController(t, map[string]func(int) (int, any){
		api.SnapshotShow.Path():    always(api.None{}),
		api.BuildWatch.Path():      always(api.BuildWatchOut{Builds: builds}),
		api.OperationDeploy.Path(): always(api.Operation{State: api.OperationFailed, Builds: []string{"b"}, Releases: []int64{7}}),
		api.ReleaseWatch.Path(): func(call int) (int, any) {
			if call == 1 {
				return 0, nil // the controller restarts
			}
			return http.StatusOK, api.Release{ID: 7, Module: "shop", State: api.ReleaseFailed, Steps: steps}
		},
		api.JobLog.Path(): always(api.JobLogOut{Text: "relation orders does not exist\n"}),
	})
	r := m.run("deploy", "shop", "-y", "-o", "json").wantExit(exitPartly).wantStderr("built     shop", "| relation orders does not exist")
	if got := decodeOutput[api.Release](r).State; got != api.ReleaseFailed {
		t.Errorf("state = %q, want failed", got)
	}
}

func TestInvalidScheduleSettingIsRefused(t *testing.T) {
	m := newMesh(t)
	m.Join("n1", shopHostCapabilities...)
	m.Hold(builtResult("report", "1", func(m *schema.Manifest) {
		m.Settings = map[string]schema.Setting{"cron": {Type: "string", Default: []byte(`"0 3 * * *"`)}}
		m.Resources[0].Type, m.Resources[0].Schedule = schema.TypeJob, "${cron}"
	}))
	m.run("deploy", "report", "--set", "cron=daily", "-y").wantExit(exitBlocked).wantStderr("mesh deploy report --set")
	_, err := api.StatePlan.Do(t.Context(), m.Mesh, api.StateIn{File: "mesh.json", Document: []byte(
		`{"schema": 1, "assignments": [{"module": "report", "node": "n1", "settings": {"cron": "daily"}}]}`)})
	if err == nil || !strings.Contains(err.Error(), "job report/run") {
		t.Errorf("error = %v, want a refusal of the job's schedule", err)
	}
}

func TestAutomaticReleaseIsStartedByMesh(t *testing.T) {
	t.Parallel()
	for by, want := range map[string]string{"extension environments": "mesh", "operator": "operator"} {
		if got := views.StartedBy(api.Release{By: by}); got != want {
			t.Errorf("startedBy(%q) = %q, want %q", by, got, want)
		}
	}
}

func TestConnectionTimeoutExitsUnreachable(t *testing.T) {
	t.Parallel()
	mute, err := net.Listen("tcp", "127.0.0.1:0") // never accepts, so the TLS handshake hangs
	if err != nil {
		t.Fatal(err)
	}
	defer mute.Close()
	m := stubController(t, nil)
	m.file.URL = "https://" + mute.Addr().String()
	m.saveContext(m.file)
	m.run("status", "--timeout", "1s").wantExit(exitUnreachable).wantStderr("cannot reach the controller at " + m.file.URL)
}
