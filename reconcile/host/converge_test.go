package host_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

func TestPortConflictNamesOwner(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	web := func(id string, port int) schema.Resource {
		return schema.Resource{
			ID: id, Type: schema.TypeContainer, Image: n.image, Command: []string{"run"},
			Ports: []schema.Port{{Container: 80, Host: port, Address: "127.0.0.1"}},
		}
	}
	other, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	defer other.Close()
	port := other.Addr().(*net.TCPAddr).Port
	outcome, cause := n.apply(web("m/web", port))
	want := fmt.Sprintf("m/web: port %d is already in use by process %d (host.test)", port, os.Getpid())
	if outcome != host.OutcomeFailed || cause != want {
		t.Errorf("outcome = %s (%s), want failed (%s)", outcome, cause, want)
	}
	port = testenv.FreePort(t)
	neighbour := newNode(t)
	first := web("m/first", port)
	first.Image = neighbour.image
	neighbour.mustApply(first)
	outcome, cause = n.apply(web("m/web", port))
	want = fmt.Sprintf("m/web: port %d is already in use by container %s (%.12s)",
		port, engine.Name(neighbour.name, "m/first"), neighbour.inspectContainer("m/first").ID)
	if outcome != host.OutcomeFailed || cause != want {
		t.Errorf("outcome = %s (%s), want failed (%s)", outcome, cause, want)
	}
}

func TestRemoveImagesAfterDismantle(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.mustApply(n.appContainer("m/web", "serve", ":80"))
	ctx := context.Background()
	if _, exists := n.engine.HasImage(ctx, n.engineImageName(n.image)); !exists {
		t.Fatal("the running container's image is missing")
	}
	if err := errors.Join(n.host.Dismantle(ctx), n.host.RemoveImages(ctx)); err != nil {
		t.Fatal(err)
	}
	if _, exists := n.engine.HasImage(ctx, n.engineImageName(n.image)); exists {
		t.Error("the engine still has the image")
	}
}

func TestFailedUpdateRollsBackTheModuleAndKeepsOthers(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	one, two := n.twoModuleVersions("exit")
	n.mustApply(one...)
	before := n.inspectContainer("m/web")
	outcome, cause := n.apply(two...)
	if outcome != host.OutcomeRolledBack || !strings.Contains(cause, "m/web") || !strings.Contains(cause, "words before the end") {
		t.Fatalf("outcome = %s (%s), want rolled-back with the output of m/web", outcome, cause)
	}
	if after := n.inspectContainer("m/web"); after.ID != before.ID || !after.Running() {
		t.Errorf("the previous container was not restored: %+v", after)
	}
	// The container has just been restarted and may not be listening yet.
	eventually(t, "the previous container serves its previous configuration", func() bool { return httpGet(t, n.web) == "1" })
	if got := httpGet(t, n.service); got != "1" {
		t.Errorf("the module's service returns %q, want 1", got)
	}
	if _, err := os.Stat(n.localPath("/etc/mesh/n/old")); err == nil {
		t.Error("the removal of another module was rolled back too")
	}
	if left, err := filepath.Glob(n.localPath("/etc/mesh/m/.*")); err != nil || len(left) > 0 {
		t.Errorf("leftover files: %v, %v", left, err)
	}
	if r := n.host.Observe(context.Background()); r.Applied != 1 || r.Seen != 2 {
		t.Errorf("applied, seen = %d, %d; want 1, 2", r.Applied, r.Seen)
	}
	if r := n.resourceStatus("m/web"); r.Phase != host.PhaseRunning || !strings.Contains(r.Message, "rolled back") {
		t.Errorf("status = %+v, want running with a rollback message", r)
	}
	// The failed version is not retried automatically, even after a host restart.
	n.restartHost()
	if outcome, _ := n.converge(); outcome != host.OutcomeRolledBack {
		t.Errorf("outcome of the next pass = %s, want rolled-back", outcome)
	}
	if after := n.inspectContainer("m/web"); after.ID != before.ID {
		t.Error("the failed version was retried")
	}
	for i := range two {
		if two[i].ID == "m/web" {
			two[i].Command, two[i].Env = one[i].Command, nil
		}
	}
	n.mustApply(two...)
	if got := httpGet(t, n.web); got != "2" {
		t.Errorf("response of the fixed version = %q, want 2", got)
	}
}

func TestFailureIsNotAttributedToNewerDeclaration(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	taken := schema.Resource{ID: "m/f", Type: schema.TypeFile, Path: "/srv/taken", Content: new("ours")}
	check(t, os.MkdirAll(n.localPath("/srv"), 0o755))
	check(t, os.WriteFile(n.localPath("/srv/taken"), []byte("unmanaged"), 0o600))
	first, next := encodeJSON(t, n.nextDeclaration(taken)), encodeJSON(t, n.nextDeclaration())
	n.config.Fault = func(p host.Point) {
		if p == host.PointSettled {
			if err := n.host.Accept("next", next); err != nil && !errors.Is(err, host.ErrOld) {
				t.Errorf("accept: %v", err)
			}
		}
	}
	n.restartHost()
	check(t, n.host.Accept("first", first))
	if outcome, _ := n.converge(); outcome != host.OutcomeFailed {
		t.Fatalf("first outcome = %s, want failed", outcome)
	}
	if r := n.host.Observe(context.Background()); r.Seen != 2 || r.Outcome != "" {
		t.Errorf("generation %d has outcome %q (%s), want generation 2 without an outcome", r.Seen, r.Outcome, r.Cause)
	}
	if outcome, cause := n.converge(); outcome != host.OutcomeApplied {
		t.Errorf("second outcome = %s (%s), want applied", outcome, cause)
	}
}

// When a container fails to start, the host recreates it, which makes the container engine emit events. Those
// events must not trigger another attempt before the backoff delay has passed.
func TestLongFailedStartIsRetriedWithBackoff(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	defer listener.Close()
	tries := make(chan struct{}, 3)
	n.config.Fault = func(p host.Point) {
		if p == host.PointSettled {
			select {
			case tries <- struct{}{}:
			default:
			}
		}
	}
	n.restartHost()
	check(t, n.host.Accept("declaration.json", encodeJSON(t, n.nextDeclaration(schema.Resource{
		ID: "m/web", Type: schema.TypeContainer, Image: n.image, Command: []string{"serve", ":80", "/app"},
		Ports: []schema.Port{{Container: 80, Host: listener.Addr().(*net.TCPAddr).Port, Address: "127.0.0.1"}},
	}))))
	n.closeHost()
	stop := n.runHost()
	defer stop()
	<-tries
	<-tries // wait for the second attempt, which recreates the container
	select {
	case <-tries:
		t.Error("the start was retried without backoff")
	case <-time.After(2 * time.Second):
	}
}

func TestUnmanagedObjectsAreReportedAndPreserved(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	cli, err := client.New(client.WithHost(n.config.Engine))
	check(t, err)
	defer cli.Close()
	n.mustApply(n.appContainer("m/first", "run"))
	name := engine.Name(n.name, "m/c")
	created, err := cli.ContainerCreate(context.Background(), client.ContainerCreateOptions{
		Name: name, Config: &container.Config{Image: n.engineImageName(n.image), Cmd: []string{"run"}},
	})
	check(t, err)
	t.Cleanup(func() { _ = n.engine.Remove(context.Background(), created.ID) })
	check(t, os.MkdirAll(n.localPath("/etc/mesh/m"), 0o755))
	check(t, os.WriteFile(n.localPath("/etc/mesh/m/f"), []byte("unmanaged"), 0o640))
	check(t, os.MkdirAll(n.localPath("/srv/tree"), 0o755))
	source, digest := n.pushArchive(map[string]string{"x": "y"})
	outcome, _ := n.apply(
		n.appContainer("m/first", "run"),
		n.appContainer("m/c", "run"),
		schema.Resource{ID: "m/f", Type: schema.TypeFile, Path: "/etc/mesh/m/f", Content: new("ours")},
		schema.Resource{ID: "m/tree", Type: schema.TypeArchive, Path: "/srv/tree", Source: source, Digest: digest},
	)
	if outcome != host.OutcomeFailed {
		t.Errorf("outcome = %s, want failed", outcome)
	}
	for id, want := range map[string]string{"m/c": name, "m/f": "/etc/mesh/m/f", "m/tree": "/srv/tree"} {
		if r := n.resourceStatus(id); r.Phase != host.PhaseFailed || !strings.Contains(r.Message, want) {
			t.Errorf("%s: status = %+v, want a failure that names %s", id, r, want)
		}
	}
	if got := n.readFile("/etc/mesh/m/f"); got != "unmanaged" {
		t.Errorf("the unmanaged file was overwritten with %q", got)
	}
	if _, err := n.engine.Inspect(context.Background(), created.ID); err != nil {
		t.Errorf("the unmanaged container was removed: %v", err)
	}
	n.mustApply()
	if got := n.readFile("/etc/mesh/m/f"); got != "unmanaged" {
		t.Errorf("the empty declaration changed the unmanaged file")
	}
}

func TestKilledContainerIsStartedAgain(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	server := n.appContainer("m/c", "run")
	n.mustApply(server)
	cli, err := client.New(client.WithHost(n.config.Engine))
	check(t, err)
	defer cli.Close()
	id := n.inspectContainer("m/c").ID
	_, err = cli.ContainerKill(context.Background(), id, client.ContainerKillOptions{Signal: "KILL"})
	check(t, err)
	eventually(t, "the container has stopped", func() bool { return !n.inspectContainer("m/c").Running() })
	n.converge()
	if after := n.inspectContainer("m/c"); after.ID != id || !after.Running() {
		t.Errorf("container = %+v, want the original one running", after)
	}
	check(t, n.engine.Remove(context.Background(), id))
	n.converge()
	if !n.inspectContainer("m/c").Running() {
		t.Error("the removed container was not recreated")
	}
}

func TestLongRestartLoopIsAFailure(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	outcome, cause := n.apply(
		expectExit(n.appContainer("m/c", "exit", "3")),
		expectExit(schema.Resource{ID: "m/once", Type: schema.TypeContainer, Image: n.image, Command: []string{"exit", "0"}, Restart: "no"}),
		n.appContainer("m/well", "run"),
		schema.Resource{ID: "m/next", Type: schema.TypeContainer, Image: n.image, Command: []string{"run"}, After: []string{"m/c"}},
	)
	once := n.inspectContainer("m/once")
	if outcome != host.OutcomeFailed || !strings.Contains(cause, "m/c") || !strings.Contains(cause, "words before the end") {
		t.Errorf("outcome = %s (%s), want failed with the output of m/c", outcome, cause)
	}
	if r := n.resourceStatus("m/c"); r.Phase != host.PhaseFailing && r.Phase != host.PhaseFailed {
		t.Errorf("status of the crashing container = %+v, want failing or failed", r)
	}
	if r := n.resourceStatus("m/once"); r.Phase != host.PhaseStopped {
		t.Errorf("status of the finished container = %+v, want stopped", r)
	}
	if r := n.resourceStatus("m/well"); r.Phase != host.PhaseRunning {
		t.Errorf("status of the healthy container = %+v, want running", r)
	}
	// Later reconcile passes must not mistake the crash loop for health, even after a host restart.
	for range 2 {
		if outcome, cause := n.converge(); outcome != host.OutcomeFailed || !strings.Contains(cause, "m/c") {
			t.Errorf("outcome of a later pass = %s (%s), want m/c to fail", outcome, cause)
		}
		if r := n.resourceStatus("m/next"); r.Phase != host.PhaseFailed || !strings.Contains(r.Message, "waits for m/c") {
			t.Errorf("status of the dependent = %+v, want failed, waiting for m/c", r)
		}
		n.restartHost()
	}
	if now := n.inspectContainer("m/once"); now.ID != once.ID || !now.Started.Equal(once.Started) {
		t.Error("the finished container ran again")
	}
}

func TestHealthCheckDoesNotWaitForChildProcesses(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	n.mustApply(schema.Resource{
		ID: "m/s", Type: schema.TypeService, Exec: "/bin/sleep", Args: []string{"3600"},
		Health: &schema.Health{Exec: []string{"/bin/sh", "-c", "sleep 3599 & exit 0"}},
	})
}

func TestFileDriftIsReportedAndRepairedOnPush(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	file := schema.Resource{ID: "m/f", Type: schema.TypeFile, Path: "/etc/mesh/m/f", Content: new("a\nb\n")}
	n.mustApply(file)
	check(t, os.WriteFile(n.localPath(file.Path), []byte("a\nc\n"), 0o644))
	n.converge()
	if r := n.resourceStatus("m/f"); !strings.Contains(r.Drift, `line 2 is "c", declared "b"`) {
		t.Errorf("status = %+v, want drift in line 2", r)
	}
	if got := n.readFile(file.Path); got != "a\nc\n" {
		t.Errorf("file before the push = %q, want the manual edit", got)
	}
	n.mustApply(file)
	if got := n.readFile(file.Path); got != "a\nb\n" {
		t.Errorf("file after the push = %q, want the declared content", got)
	}
}

// Other tools can prune an image after the host has pulled it and before the container is created.
func TestLongImagePrunedAfterStagingIsPulledAgain(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	pruned := n.pushAppImage("modules/app/pruned")
	t.Cleanup(func() { _ = n.engine.RemoveImage(context.Background(), n.engineImageName(pruned)) })
	removed := make(chan error, 1)
	prune := sync.OnceFunc(func() {
		removed <- n.engine.RemoveImage(context.Background(), n.engineImageName(pruned))
	})
	health := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { prune() }))
	t.Cleanup(health.Close)
	n.mustApply(
		schema.Resource{
			ID: "m/first", Type: schema.TypeContainer, Image: n.image, Command: []string{"run"},
			Health: &schema.Health{HTTP: health.URL},
		},
		schema.Resource{ID: "m/second", Type: schema.TypeContainer, Image: pruned, Command: []string{"run"}, After: []string{"m/first"}},
	)
	check(t, <-removed)
	if second := n.inspectContainer("m/second"); !second.Running() {
		t.Errorf("second container = %+v, want running", second)
	}
}

func TestAppliedReportHasCurrentStatuses(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	tree := func(version string) schema.Resource {
		source, digest := n.pushArchive(map[string]string{"version": version})
		return schema.Resource{ID: "m/tree", Type: schema.TypeArchive, Path: "/srv/tree", Source: source, Digest: digest}
	}
	for generation := int64(1); generation <= 5; generation++ {
		declared := tree(strconv.FormatInt(generation, 10))
		reports := make(chan schema.Report)
		go func() {
			for {
				if r := n.host.Report(context.Background()); r.Applied == generation {
					reports <- r
					return
				}
			}
		}()
		n.mustApply(declared)
		if r := <-reports; len(r.Resources) != 1 || r.Resources[0].Digest != declared.Digest {
			t.Errorf("generation %d: resources = %+v, want one with digest %s", generation, r.Resources, declared.Digest)
		}
	}
}
