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
	"syscall"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/testenv"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

func TestWhoHasAPortIsNamed(t *testing.T) {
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
	if want := fmt.Sprintf("m/web: port %d of the machine is taken by process %d (host.test)", port, os.Getpid()); outcome != host.OutcomeFailed || cause != want {
		t.Errorf("outcome %s: %s, want %s", outcome, cause, want)
	}
	port = testenv.FreePort(t)
	neighbour := newNode(t)
	neighbour.mustApply(web("m/first", port))
	outcome, cause = n.apply(web("m/web", port))
	want := fmt.Sprintf("m/web: port %d of the machine is taken by container %s (%.12s)", port, engine.Name(neighbour.name, "m/first"), neighbour.container("m/first").ID)
	if outcome != host.OutcomeFailed || cause != want {
		t.Errorf("outcome %s: %s, want %s", outcome, cause, want)
	}
}

func TestAnImageGoesWithTheNodeWhenAsked(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.mustApply(n.app("m/web", "serve", ":80"))
	ctx := context.Background()
	if _, there := n.engine.HasImage(ctx, n.pulled(n.image)); !there {
		t.Fatal("the engine has no image that it runs")
	}
	if err := errors.Join(n.host.Dismantle(ctx), n.host.RemoveImages(ctx)); err != nil {
		t.Fatal(err)
	}
	if _, there := n.engine.HasImage(ctx, n.pulled(n.image)); there {
		t.Error("the engine still has the image")
	}
}

func TestFailedUpdateRollsBackTheModuleAndKeepsOthers(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	one, two := n.twoVersions("exit")
	n.mustApply(one...)
	before := n.container("m/web")
	outcome, cause := n.apply(two...)
	if outcome != host.OutcomeRolledBack || !strings.Contains(cause, "m/web") || !strings.Contains(cause, "words before the end") {
		t.Fatalf("outcome %s: %s", outcome, cause)
	}
	if after := n.container("m/web"); after.ID != before.ID || !after.Running() {
		t.Errorf("the previous container is not back: %+v", after)
	}
	// It has just been started once more, and answers when it listens.
	eventually(t, "the previous container answers, with the configuration that it had", func() bool { return get(t, n.web) == "1" })
	if got := get(t, n.service); got != "1" {
		t.Errorf("the module's service returns %q, want 1", got)
	}
	if _, err := os.Stat(n.path("/etc/mesh/n/old")); err == nil {
		t.Error("the removal of another module was rolled back too")
	}
	if left, err := filepath.Glob(n.path("/etc/mesh/m/.*")); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
	if r := n.host.Look(context.Background()); r.Applied != 1 || r.Seen != 2 {
		t.Errorf("reported as applied %d of %d", r.Applied, r.Seen)
	}
	if r := n.phase("m/web"); r.Phase != host.PhaseRunning || !strings.Contains(r.Message, "put back") {
		t.Errorf("reported as %+v", r)
	}
	// What failed is not tried again by itself, nor after a restart of the host.
	n.restart()
	if outcome, _ := n.converge(); outcome != host.OutcomeRolledBack {
		t.Errorf("the next pass says %s", outcome)
	}
	if after := n.container("m/web"); after.ID != before.ID {
		t.Error("what failed was tried again")
	}
	for i := range two {
		if two[i].ID == "m/web" {
			two[i].Command, two[i].Env = one[i].Command, nil
		}
	}
	n.mustApply(two...)
	if got := get(t, n.web); got != "2" {
		t.Errorf("the repaired one answers %q", got)
	}
}

func TestAFailureIsNotThatOfTheDeclarationThatCameMeanwhile(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	taken := schema.Resource{ID: "m/f", Type: schema.TypeFile, Path: "/srv/taken", Content: text("ours")}
	check(t, os.MkdirAll(n.path("/srv"), 0o755))
	check(t, os.WriteFile(n.path("/srv/taken"), []byte("another's"), 0o600))
	first, next := encode(t, n.declaration(taken)), encode(t, n.declaration())
	n.config.Fault = func(p host.Point) {
		if p == host.PointSettled {
			if err := n.host.Accept("next", next); err != nil && !errors.Is(err, host.ErrOld) {
				t.Errorf("accept: %v", err)
			}
		}
	}
	n.restart()
	check(t, n.host.Accept("first", first))
	if outcome, _ := n.converge(); outcome != host.OutcomeFailed {
		t.Fatalf("the first ended %s", outcome)
	}
	if r := n.host.Look(context.Background()); r.Seen != 2 || r.Outcome != "" {
		t.Errorf("generation %d is reported as %q: %s", r.Seen, r.Outcome, r.Cause)
	}
	if outcome, cause := n.converge(); outcome != host.OutcomeApplied {
		t.Errorf("the next ended %s: %s", outcome, cause)
	}
}

// A container that the engine cannot start is removed and made anew by every try, of which the
// engine tells the host.
func TestWhatCannotStartIsTriedWithPauses(t *testing.T) {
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
	n.restart()
	check(t, n.host.Accept("declaration.json", encode(t, n.declaration(schema.Resource{
		ID: "m/web", Type: schema.TypeContainer, Image: n.image, Command: []string{"serve", ":80", "/app"},
		Ports: []schema.Port{{Container: 80, Host: listener.Addr().(*net.TCPAddr).Port, Address: "127.0.0.1"}},
	}))))
	n.close()
	stop := n.run()
	defer stop()
	<-tries
	<-tries // the first that has a container to remove
	select {
	case <-tries:
		t.Error("it was tried again at once")
	case <-time.After(2 * time.Second):
	}
}

func TestServiceComesBackWithTheArchiveItWorkedWith(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	program := app(t)
	port := testenv.FreePort(t)
	url := fmt.Sprintf("http://127.0.0.1:%d/", port)
	declare := func(files map[string]string) []schema.Resource {
		source, digest := n.pushArchive(files)
		return []schema.Resource{
			{ID: "m/tree", Type: schema.TypeArchive, Path: "/srv/tree", Source: source, Digest: digest},
			{
				ID: "m/s", Type: schema.TypeService, Exec: "/srv/tree/app", After: []string{"m/tree"},
				Args:   []string{"serve", fmt.Sprintf("127.0.0.1:%d", port), "/srv/tree/version"},
				Health: &schema.Health{HTTP: url},
			},
		}
	}
	n.mustApply(declare(map[string]string{"app*": program, "version": "1"})...)
	outcome, cause := n.apply(declare(map[string]string{"app*": "#!/bin/sh\necho broken; exit 9\n", "version": "2"})...)
	if outcome != host.OutcomeRolledBack || !strings.HasPrefix(cause, "m/s: ") || !strings.Contains(cause, "broken") {
		t.Fatalf("outcome %s: %s", outcome, cause)
	}
	eventually(t, "the service answers as before", func() bool { return get(t, url) == "1" })
	if steps, err := n.host.Plan(context.Background()); err != nil || len(steps) != 0 {
		t.Errorf("still to do: %v %v", steps, err)
	}
	if r := n.phase("m/s"); !strings.Contains(r.Message, "broken") {
		t.Errorf("the last words are not reported: %+v", r)
	}
}

func TestForeignThingsAreRefusedByNameAndLeft(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	cli, err := client.New(client.WithHost(n.config.Engine))
	check(t, err)
	defer cli.Close()
	n.mustApply(n.app("m/first", "run"))
	name := engine.Name(n.name, "m/c")
	created, err := cli.ContainerCreate(context.Background(), client.ContainerCreateOptions{
		Name: name, Config: &container.Config{Image: n.pulled(n.image), Cmd: []string{"run"}},
	})
	check(t, err)
	t.Cleanup(func() { _ = n.engine.Remove(context.Background(), created.ID) })
	check(t, os.MkdirAll(n.path("/etc/mesh/m"), 0o755))
	check(t, os.WriteFile(n.path("/etc/mesh/m/f"), []byte("somebody's"), 0o640))
	check(t, os.MkdirAll(n.path("/srv/tree"), 0o755))
	source, digest := n.pushArchive(map[string]string{"x": "y"})
	outcome, _ := n.apply(
		n.app("m/first", "run"),
		n.app("m/c", "run"),
		schema.Resource{ID: "m/f", Type: schema.TypeFile, Path: "/etc/mesh/m/f", Content: text("ours")},
		schema.Resource{ID: "m/tree", Type: schema.TypeArchive, Path: "/srv/tree", Source: source, Digest: digest},
	)
	if outcome != host.OutcomeFailed {
		t.Errorf("outcome %s", outcome)
	}
	for id, word := range map[string]string{"m/c": name, "m/f": "/etc/mesh/m/f", "m/tree": "/srv/tree"} {
		if r := n.phase(id); r.Phase != host.PhaseFailed || !strings.Contains(r.Message, word) {
			t.Errorf("%s reported as %+v", id, r)
		}
	}
	if got := n.read("/etc/mesh/m/f"); got != "somebody's" {
		t.Errorf("the file now holds %q", got)
	}
	if _, err := n.engine.Inspect(context.Background(), created.ID); err != nil {
		t.Errorf("the container was touched: %v", err)
	}
	n.mustApply()
	if got := n.read("/etc/mesh/m/f"); got != "somebody's" {
		t.Errorf("the file went with the declaration")
	}
}

func TestKilledContainerIsStartedAgain(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	server := n.app("m/c", "run")
	n.mustApply(server)
	cli, err := client.New(client.WithHost(n.config.Engine))
	check(t, err)
	defer cli.Close()
	id := n.container("m/c").ID
	_, err = cli.ContainerKill(context.Background(), id, client.ContainerKillOptions{Signal: "KILL"})
	check(t, err)
	eventually(t, "it is down", func() bool { return !n.container("m/c").Running() })
	n.converge()
	if after := n.container("m/c"); after.ID != id || !after.Running() {
		t.Errorf("it is %+v", after)
	}
	check(t, n.engine.Remove(context.Background(), id))
	n.converge()
	if !n.container("m/c").Running() {
		t.Error("a container that was removed is not made again")
	}
}

func TestRestartLoopIsAFailure(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	outcome, cause := n.apply(
		n.app("m/c", "exit", "3"),
		schema.Resource{ID: "m/once", Type: schema.TypeContainer, Image: n.image, Command: []string{"exit", "0"}, Restart: "no"},
		n.app("m/well", "run"),
		schema.Resource{ID: "m/next", Type: schema.TypeContainer, Image: n.image, Command: []string{"run"}, After: []string{"m/c"}},
	)
	once := n.container("m/once")
	if outcome != host.OutcomeFailed || !strings.Contains(cause, "m/c") || !strings.Contains(cause, "words before the end") {
		t.Errorf("outcome %s: %s", outcome, cause)
	}
	if r := n.phase("m/c"); r.Phase != host.PhaseFailing && r.Phase != host.PhaseFailed {
		t.Errorf("reported as %+v", r)
	}
	if r := n.phase("m/once"); r.Phase != host.PhaseStopped {
		t.Errorf("one that is done is reported as %+v", r)
	}
	if r := n.phase("m/well"); r.Phase != host.PhaseRunning {
		t.Errorf("one that works is reported as %+v", r)
	}
	// Later passes, also of another process, do not take what restarts for what works.
	for range 2 {
		if outcome, cause := n.converge(); outcome != host.OutcomeFailed || !strings.Contains(cause, "m/c") {
			t.Errorf("a later pass says %s: %s", outcome, cause)
		}
		if r := n.phase("m/next"); r.Phase != host.PhaseFailed || !strings.Contains(r.Message, "waits for m/c") {
			t.Errorf("what comes after it is reported as %+v", r)
		}
		n.restart()
	}
	if now := n.container("m/once"); now.ID != once.ID || !now.Started.Equal(once.Started) {
		t.Error("one that is done was run again")
	}
}

func TestServiceIsRestartedAndOutlivesTheHost(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	one, _ := n.twoVersions("")
	n.mustApply(one...)
	pid := func() int {
		var p int
		_, err := fmt.Sscan(processID(t, n.root+"/srv/tree/app"), &p)
		check(t, err)
		return p
	}
	first := pid()
	check(t, syscall.Kill(first, syscall.SIGKILL))
	eventually(t, "the service answers again", func() bool { return get(t, n.service) == "1" })
	second := pid()
	if second == first {
		t.Fatal("it did not die")
	}
	if r := n.phase("m/daemon"); r.Restarts != 1 || r.LastExit == nil || *r.LastExit != 128+int(syscall.SIGKILL) {
		t.Errorf("reported as %+v", r)
	}
	n.restart()
	n.converge()
	if pid() != second {
		t.Error("the next life of the host started it anew")
	}
	// It is supervised by the next life as well.
	check(t, syscall.Kill(second, syscall.SIGKILL))
	eventually(t, "the service answers again", func() bool { return get(t, n.service) == "1" })
	if pid() == second {
		t.Error("it did not die")
	}
}

func TestServiceThatDiedWhileTheHostWasDownRunsAgain(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	one, _ := n.twoVersions("")
	n.mustApply(one...)
	n.close()
	var pid int
	_, err := fmt.Sscan(processID(t, n.root+"/srv/tree/app"), &pid)
	check(t, err)
	check(t, syscall.Kill(pid, syscall.SIGKILL))
	eventually(t, "it is gone", func() bool { return strings.Contains(get(t, n.service), "refused") })
	n.open()
	n.converge()
	if got := get(t, n.service); got != "1" {
		t.Errorf("the service answers %q", got)
	}
}

func TestServiceThatIsDoneIsNotRunAgainByTheNextHost(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	runs := filepath.Join(t.TempDir(), "runs")
	n.mustApply(schema.Resource{
		ID: "m/once", Type: schema.TypeService, Exec: "/bin/sh", Args: []string{"-c", "echo run >>" + runs}, Restart: "on-failure",
	})
	n.restart()
	n.converge()
	if text, err := os.ReadFile(runs); err != nil || string(text) != "run\n" {
		t.Errorf("it ran as %q, %v", text, err)
	}
}

// A check is over when it ends, whatever it has left behind.
func TestCheckThatLeavesAChildBehindEnds(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	n.mustApply(schema.Resource{
		ID: "m/s", Type: schema.TypeService, Exec: "/bin/sleep", Args: []string{"3600"},
		Health: &schema.Health{Exec: []string{"/bin/sh", "-c", "sleep 3599 & exit 0"}},
	})
}

func TestGenerations(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	file := func(content string) schema.Resource {
		return schema.Resource{ID: "m/f", Type: schema.TypeFile, Path: "/etc/mesh/m/f", Content: text(content)}
	}
	first, second := n.declaration(file("one")), n.declaration(file("two"))
	check(t, n.host.Accept("d", encode(t, second)))
	n.converge()
	if err := n.host.Accept("d", encode(t, first)); !errors.Is(err, host.ErrOld) {
		t.Errorf("an older generation: %v", err)
	}
	check(t, n.host.Accept("d", encode(t, second))) // the same again
	twin := n.declaration(file("other"))
	twin.Generation = second.Generation
	n.sign(&twin)
	n.refuses(encode(t, twin), twin.Hash, second.Hash)
	foreign := n.declaration(file("foreign"))
	foreign.Node = "another"
	n.sign(&foreign)
	n.refuses(encode(t, foreign), "another")
	forged := n.declaration(file("forged"))
	forged.Resources[0].Content = text("really forged")
	n.refuses(encode(t, forged), "signed")
	epoch := n.declaration(file("new epoch"))
	epoch.Epoch, epoch.Generation = 2, 1
	n.sign(&epoch)
	check(t, n.host.Accept("d", encode(t, epoch)))
	n.converge()
	if got := n.read("/etc/mesh/m/f"); got != "new epoch" {
		t.Errorf("the file holds %q", got)
	}
	n.gen = 100
	if err := n.host.Accept("d", encode(t, n.declaration(file("old epoch")))); !errors.Is(err, host.ErrOld) {
		t.Errorf("an older epoch: %v", err)
	}
	// The floor outlives the cache.
	n.close()
	check(t, os.Remove(filepath.Join(n.layout.State, "state.json")))
	n.open()
	if err := n.host.Accept("d", encode(t, second)); !errors.Is(err, host.ErrOld) {
		t.Errorf("after the cache was lost an older epoch: %v", err)
	}
}

func TestSealedForAnotherFieldIsRefused(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	moved := n.seal("other", "s", "x")
	moved.Info = n.seal("m", "s", "x").Info
	_, stranger, err := pki.NewSealingKey()
	check(t, err)
	foreign, err := pki.Seal(stranger, moved.Info, []byte("x"))
	check(t, err)
	for _, sealed := range []*schema.Sealed{n.seal("other", "s", "x"), moved, &foreign} {
		outcome, cause := n.apply(schema.Resource{ID: "m/secret.s", Type: schema.TypeFile, Path: "/etc/mesh/m/s", Sealed: sealed})
		if outcome != host.OutcomeFailed || !strings.Contains(cause, "m/secret.s") {
			t.Errorf("outcome %s: %s", outcome, cause)
		}
		if _, err := os.Stat(n.path("/etc/mesh/m/s")); err == nil {
			t.Error("something was written")
		}
	}
}

func TestChangedByHandIsReportedAndRepairedWhenAsked(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	file := schema.Resource{ID: "m/f", Type: schema.TypeFile, Path: "/etc/mesh/m/f", Content: text("a\nb\n")}
	n.mustApply(file)
	check(t, os.WriteFile(n.path(file.Path), []byte("a\nc\n"), 0o644))
	n.converge()
	if r := n.phase("m/f"); !strings.Contains(r.Drift, `line 2 is "c", declared "b"`) {
		t.Errorf("reported as %+v", r)
	}
	if got := n.read(file.Path); got != "a\nc\n" {
		t.Errorf("it was repaired unasked: %q", got)
	}
	n.mustApply(file)
	if got := n.read(file.Path); got != "a\nb\n" {
		t.Errorf("a push did not repair it: %q", got)
	}
}

func TestIdentityIsNeverOverwritten(t *testing.T) {
	t.Parallel()
	layout := host.NewLayout(t.TempDir())
	first, err := host.LoadIdentity(layout)
	check(t, err)
	again, err := host.LoadIdentity(layout)
	check(t, err)
	if first.Fingerprint() != again.Fingerprint() {
		t.Error("the keys changed")
	}
	name := filepath.Join(layout.State, "identity", "sealing.key")
	if info, err := os.Stat(name); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("mode %v %v", info.Mode(), err)
	}
	check(t, os.WriteFile(name, []byte("damaged"), 0o600))
	if _, err := host.LoadIdentity(layout); err == nil || !strings.Contains(err.Error(), name) {
		t.Errorf("a damaged key: %v", err)
	}
	if data, _ := os.ReadFile(name); string(data) != "damaged" {
		t.Error("the damaged key was overwritten")
	}
}

// New keys in place of lost ones could open nothing that is sealed to this node.
func TestAHostWhoseKeysAreGoneSaysSoAndMakesNoOthers(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.mustApply(n.app("m/c", "run"))
	before := n.container("m/c")
	n.close()
	for _, file := range []string{"identity.key", "sealing.key"} {
		name := filepath.Join(n.layout.State, "identity", file)
		check(t, os.Rename(name, name+".away"))
		if h, err := host.Open(n.config, n.layout, testLog(t)); err == nil || !strings.Contains(err.Error(), name+" is missing") {
			if h != nil {
				h.Close()
			}
			t.Errorf("without its %s the host says %v", file, err)
		}
		if _, err := os.Stat(name); err == nil {
			t.Errorf("another %s was made", file)
		}
		check(t, os.Rename(name+".away", name))
	}
	if after := n.container("m/c"); after.ID != before.ID || !after.Running() {
		t.Error("the container was touched")
	}
}

func TestTwoHostsOnOneDirectory(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	if _, err := host.Open(n.config, n.layout, testLog(t)); !errors.Is(err, host.ErrRunning) {
		t.Errorf("a second host: %v", err)
	}
}

// An engine's images are pruned by others too: what was staged may be gone when its turn comes.
func TestImagePrunedBetweenStagingAndCreationIsPulledAgain(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	pruned := n.pushApp("modules/app/pruned")
	t.Cleanup(func() { _ = n.engine.RemoveImage(context.Background(), n.pulled(pruned)) })
	removed := make(chan error, 1)
	prune := sync.OnceFunc(func() {
		removed <- n.engine.RemoveImage(context.Background(), n.pulled(pruned))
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
	if second := n.container("m/second"); !second.Running() {
		t.Errorf("the second container: %+v", second)
	}
}

func TestWhoHearsThatSomethingIsAppliedHearsWhatRunsNow(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	tree := func(version string) schema.Resource {
		source, digest := n.pushArchive(map[string]string{"version": version})
		return schema.Resource{ID: "m/tree", Type: schema.TypeArchive, Path: "/srv/tree", Source: source, Digest: digest}
	}
	for generation := int64(1); generation <= 5; generation++ {
		declared := tree(strconv.FormatInt(generation, 10))
		heard := make(chan schema.Report)
		go func() {
			for {
				if r := n.host.Report(context.Background()); r.Applied == generation {
					heard <- r
					return
				}
			}
		}()
		n.mustApply(declared)
		if r := <-heard; len(r.Resources) != 1 || r.Resources[0].Digest != declared.Digest {
			t.Errorf("generation %d is reported as applied with %+v", generation, r.Resources)
		}
	}
}

// A pass may have other things to do first. Whoever ended before it may run again by then, and take its time
// to end once more.
func TestAServiceThatCameBackByItselfIsNotStartedOnceMore(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	starts := filepath.Join(t.TempDir(), "starts")
	declared := func(version string) []schema.Resource {
		return []schema.Resource{
			{ID: "m/first", Type: schema.TypeService, Exec: "/bin/sleep", Args: []string{"3600", version}, StopTimeout: 1},
			{
				ID: "m/second", Type: schema.TypeService, Exec: "/bin/sh", Args: []string{"-c", "echo $$ >>" + starts + "; exec sleep 3600"},
				After: []string{"m/first"}, StopTimeout: 1,
			},
		}
	}
	n.mustApply(declared("0")...)
	text, err := os.ReadFile(starts)
	check(t, err)
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	check(t, err)
	check(t, syscall.Kill(pid, syscall.SIGKILL))
	eventually(t, "its end is seen", func() bool { return n.phase("m/second").Phase != host.PhaseRunning })
	n.mustApply(declared("0.0")...)
	if text, err = os.ReadFile(starts); err != nil || strings.Count(string(text), "\n") != 2 {
		t.Errorf("it was to start twice: %s %v", text, err)
	}
}
