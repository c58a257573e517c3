package builder_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/mesh-control/mesh/builder/buildertest"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// Tests that use the broker share its build queue, so they do not run in parallel.

func TestModuleWithOnlyRequirementsBuilds(t *testing.T) {
	t.Parallel()
	r := newTestRig(t, "one", registrytest.Start(t))
	repo := testenv.Git(t)
	repo.Write("networking/module.json", `{"name": "networking", "requires": ["private-network", "name-resolution"]}`)
	repo.Commit("nothing but requirements")
	result := r.mustBuild(schema.Job{Repository: repo.URL(), Path: "networking"})
	manifest, err := r.client.Manifest(t.Context(), "networking", result.Digest)
	if err != nil {
		t.Fatal(err)
	}
	if len(manifest.Artifacts) != 0 || len(manifest.Resources) != 0 || len(manifest.Requires) != 2 || manifest.Requires[0].Name != "private-network" {
		t.Errorf("manifest = %+v, want only the two requirements", manifest)
	}
}

// waitForBuilders waits until the given number of builders consume the build queue.
func waitForBuilders(t *testing.T, mesh *buildertest.Mesh, want int) {
	t.Helper()
	waitFor(t, "the builders to subscribe", func() bool {
		state, err := mesh.Controller.Inspect(t.Context(), bus.Builds)
		return err == nil && state.Consumers == want
	})
}

// Any idle builder takes the next job, and each job runs once.
func TestBuildersShareOneQueue(t *testing.T) {
	const builders, requests = 3, 20
	mesh := buildertest.New(t)
	reg := registrytest.Start(t)
	repo := testenv.Git(t)
	for i := range requests {
		writeSiteModule(repo, fmt.Sprintf("m%d", i), fmt.Sprintf("m%d", i))
	}
	repo.Commit("modules")
	var mu sync.Mutex
	clones := 0
	for i := range builders {
		name := fmt.Sprintf("b%d", i)
		r := newTestRig(t, name, reg)
		r.OnPhase = func(p schema.Phase) {
			if p == schema.PhaseClone {
				mu.Lock()
				clones++
				mu.Unlock()
			}
		}
		startWorker(t, r, mesh.Dial(mesh.BuilderURL(name)))
	}
	waitForBuilders(t, mesh, builders)
	for i := range requests {
		mesh.Order(schema.Job{ID: fmt.Sprintf("job-%d", i), Repository: repo.URL(), Path: fmt.Sprintf("m%d", i)})
	}
	results, byBuilder := map[string]int{}, map[string]int{}
	for range requests {
		result := mesh.Next()
		results[result.ID]++
		byBuilder[result.Builder]++
		if result.Outcome != schema.OutcomeBuilt {
			t.Errorf("build %s: outcome = %s (%+v), want built", result.ID, result.Outcome, result.Error)
		}
	}
	mesh.Settled()
	if len(results) != requests || clones != requests {
		t.Errorf("%d jobs produced %d results and %d clones, want one of each per job", requests, len(results), clones)
	}
	if len(byBuilder) != builders {
		t.Errorf("builds per builder = %v, want %d builders", byBuilder, builders)
	}
	select {
	case extra := <-mesh.Results:
		t.Errorf("unexpected extra result: %s", extra.ID)
	default:
	}
}

func TestJobRunsOnOneBuilder(t *testing.T) {
	mesh := buildertest.New(t)
	reg := registrytest.Start(t)
	repo := testenv.Git(t)
	writeSiteModule(repo, "m", "m")
	repo.Commit("a module")
	started := make(chan string, 4)
	for _, name := range []string{"one", "two"} {
		r := newTestRig(t, name, reg)
		r.OnPhase = func(p schema.Phase) {
			if p == schema.PhaseClone {
				started <- name
			}
		}
		startWorker(t, r, mesh.Dial(mesh.BuilderURL(name)))
	}
	mesh.Order(schema.Job{ID: "only", Repository: repo.URL(), Path: "m"})
	result := mesh.Next()
	mesh.Settled()
	if first := <-started; result.Builder != first {
		t.Errorf("builder %s started the job, but %s sent the result", first, result.Builder)
	}
	if len(started) != 0 {
		t.Errorf("builder %s also started the job", <-started)
	}
}

// listeningAddresses returns the addresses of this process's listening TCP sockets.
func listeningAddresses(t *testing.T) []string {
	t.Helper()
	var found []string
	inodes := map[string]bool{}
	names, err := filepath.Glob("/proc/self/fd/*")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if target, err := os.Readlink(name); err == nil && strings.HasPrefix(target, "socket:[") {
			inodes[strings.Trim(strings.TrimPrefix(target, "socket:"), "[]")] = true
		}
	}
	for _, table := range []string{"/proc/self/net/tcp", "/proc/self/net/tcp6"} {
		text, err := os.ReadFile(table)
		if err != nil {
			t.Fatal(err)
		}
		for relay := range strings.Lines(string(text)) {
			fields := strings.Fields(relay)
			if len(fields) > 9 && fields[3] == "0A" && inodes[fields[9]] {
				found = append(found, fields[1])
			}
		}
	}
	slices.Sort(found)
	return found
}

func TestWorkerReceivesJobsOnlyFromBroker(t *testing.T) {
	mesh := buildertest.New(t)
	r := newTestRig(t, "one", registrytest.Start(t))
	repo := testenv.Git(t)
	writeSiteModule(repo, "m", "m")
	repo.Commit("a module")
	url := repo.URL()
	relay := testenv.StartRelay(t, "127.0.0.1:0", mesh.Host)
	before := listeningAddresses(t)
	started := make(chan struct{}, 4)
	r.OnPhase = func(p schema.Phase) {
		if p == schema.PhaseClone {
			started <- struct{}{}
		}
	}
	conn := mesh.Dial(strings.Replace(mesh.BuilderURL("one"), mesh.Host, relay.Address, 1))
	startWorker(t, r, conn)
	mesh.Order(schema.Job{ID: "first", Repository: url, Path: "m"})
	if first := mesh.Next(); first.ID != "first" {
		t.Fatalf("result ID = %s, want first", first.ID)
	}
	<-started
	if now := listeningAddresses(t); !slices.Equal(now, before) {
		t.Errorf("listening addresses with a worker = %v, want %v", now, before)
	}

	relay.Cut()
	mesh.Order(schema.Job{ID: "second", Repository: url, Path: "m"})
	waiting := func() bool {
		state, err := mesh.Controller.Inspect(t.Context(), bus.Builds)
		return err == nil && state.Ready >= 1 && state.Consumers == 0
	}
	testenv.Eventually(t, buildertest.Patience, "the build waits in the queue", waiting)
	if len(started) != 0 {
		t.Error("a build started while the broker was unreachable")
	}
	relay.Restore()
	second := mesh.Next()
	if second.ID == "first" { // the cut came before the first job's acknowledgement
		second = mesh.Next()
	}
	if second.ID != "second" {
		t.Errorf("result ID after reconnecting = %s, want second", second.ID)
	}
	mesh.Settled()
}
