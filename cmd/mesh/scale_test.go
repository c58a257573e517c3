package main

import (
	"encoding/json"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// processMesh has one fake host with 4 GiB of memory, on which a fifth worker fails to start.
type processMesh struct {
	*mesh
	mu      sync.Mutex // the host applies nothing while it is locked
	running []string
}

func processBuild(version string, changeWorker func(*schema.Resource)) schema.Result {
	return builtResult("shop", version, func(m *schema.Manifest) {
		server := schema.Resource{ID: "server", Type: schema.TypeContainer, Image: m.Resources[0].Image, Env: map[string]string{"VERSION": version}}
		worker := server
		worker.ID, server.Limits = "worker", &schema.Limits{Memory: 1 << 30}
		if changeWorker != nil {
			changeWorker(&worker)
		}
		m.Resources = []schema.Resource{server, worker}
	})
}

func newProcessMesh(t *testing.T) *processMesh {
	m := &processMesh{mesh: newMesh(t)}
	node := m.Join("n1", shopHostCapabilities...)
	node.Listen(func(d schema.Declaration) {
		m.mu.Lock()
		defer m.mu.Unlock()
		node.Report(func(r *schema.Report) {
			r.Capabilities = shopHostCapabilities
			r.Inventory = map[string]json.RawMessage{schema.InventoryCapacity: json.RawMessage(`{"cpu": 4000, "memory": 4294967296}`)}
			if slices.ContainsFunc(d.Resources, func(r schema.Resource) bool { return r.ID == "shop/worker.5" }) {
				r.Seen = d.Generation
				reconciletest.Failed(r, "failed", "shop/worker.5", "exited with code 1", schema.Fault{})
				return
			}
			reconciletest.Applied(r, d)
			m.running = nil
			for _, resource := range d.Resources {
				m.running = append(m.running, path.Base(resource.ID)+"="+resource.Env["VERSION"])
			}
		})
	})
	m.Hold(processBuild("1", nil))
	m.expect("scale shop web=2", exitBlocked, "").wantStderr("has not been deployed yet")
	m.expect("deploy shop", exitDone, "server=1 worker=1")
	return m
}

// expect runs a command, and checks the containers and their versions afterwards.
func (m *processMesh) expect(command string, exit int, want string) result {
	m.t.Helper()
	r := m.run(append(strings.Fields(command), "-y", "--timeout=2m")...).wantExit(exit)
	m.mu.Lock()
	defer m.mu.Unlock()
	if got := strings.Join(m.running, " "); got != want {
		m.t.Errorf("%s: containers = %q, want %q\n%s\n%s", command, got, want, r.stdout, r.stderr)
	}
	return r
}

func TestScaleRefusesCopiesThatCannotRun(t *testing.T) {
	m := newProcessMesh(t)
	for args, want := range map[string]struct {
		exit    int
		message string
	}{
		"3":                 {exitBlocked, "mesh scale shop web=3"},
		"web=5":             {exitBlocked, "5GiB of its 4GiB of memory"},
		"web=0 worker=0":    {exitBlocked, "nothing else would run"},
		"wrker=2":           {exitFailed, "server, worker"},
		"web=2 server=3":    {exitUsage, "the same container"},
		"worker=101":        {exitUsage, "from 0 to 100"},
		"worker=-1":         {exitUsage, "whole number"},
		"worker=2 worker=3": {exitUsage, "two counts"},
		"2 --share-volumes": {exitUsage, "needs CONTAINER=COUNT"},
	} {
		m.expect("scale shop "+args, want.exit, "server=1 worker=1").wantStderr(want.message)
	}
	const two = "server=1 worker=1 worker.2=1"
	m.Hold(processBuild("2", func(r *schema.Resource) { r.Ports = []schema.Port{{Container: 9000}} }))
	m.expect("scale shop worker=2", exitDone, two).wantStdout("count worker: 1 → 2")
	m.expect("deploy shop", exitBlocked, two).wantStderr("would share the host port 9000", "mesh scale shop worker=1")
	m.Hold(processBuild("3", func(r *schema.Resource) { r.Mounts = []schema.Mount{{Volume: "data", Target: "/data"}} }))
	m.expect("deploy shop", exitBlocked, two).wantStderr("writable volume at /data", "mesh scale shop worker=2 --share-volumes")
	m.expect("scale shop worker=2 --share-volumes", exitDone, two)
	m.expect("deploy shop", exitDone, "server=3 worker=3 worker.2=3")
}

func TestLongCountsOutlastOtherReleases(t *testing.T) {
	m := newProcessMesh(t)
	m.Hold(processBuild("2", nil))
	m.expect("deploy shop", exitDone, "server=2 worker=2")
	m.expect("scale shop web=2 worker=0", exitDone, "server=2 server.2=2")
	m.expect("scale shop worker=5", exitPartly, "server=2 server.2=2")
	m.expect("rollback shop", exitDone, "server=1 server.2=1")
	m.run("status", "shop").wantStdout("server=2 worker=0")
	m.expect("stop shop", exitDone, "")
	m.expect("scale shop worker=1", exitDone, "").wantStdout("stays stopped")
	m.expect("start shop", exitDone, "server=1 server.2=1 worker=1")

	t.Log("a deploy waits for a scale that fails, and for one that succeeds")
	m.Hold(processBuild("3", nil))
	m.mu.Lock()
	for _, counts := range []map[string]int{{"worker": 5}, {"web": 3}} {
		reconciletest.Do(m.Mesh, api.ReleaseStart, api.ReleaseIn{Module: "shop", Kind: api.ReleaseScale, Counts: counts})
	}
	deploy := reconciletest.Do(m.Mesh, api.ReleaseStart, api.ReleaseIn{Module: "shop"})
	plan := m.run("plan", "n1")
	m.mu.Unlock()
	plan.wantStdout("is being scaled")
	testenv.Eventually(t, testenv.Timeout, "the deploy ends", func() bool {
		return reconciletest.Do(m.Mesh, api.ReleaseWatch, api.ReleaseWatchIn{ID: deploy.ID}).Done()
	})
	const three = "server=3 server.2=3 server.3=3 worker=3"
	m.expect("deploy shop", exitDone, three).wantStdout("up to date")
	m.expect("deploy shop --memory 64M", exitDone, three).wantStdout("limits nothing")
	m.expect("scale shop web=1 worker=0", exitDone, "server=3")
	m.Hold(processBuild("4", func(r *schema.Resource) { r.ID = "jobs" }))
	m.expect("deploy shop", exitDone, "jobs=4 server=4").wantStdout("the count worker=0 has no effect")
}
