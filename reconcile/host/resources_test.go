package host_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/timing"
	"github.com/mesh-control/mesh/schema"
)

// assertRefused checks that the host refuses the declaration in data and reports the refusal. The error must
// contain every string in words.
func (n *node) assertRefused(data []byte, words ...string) {
	n.t.Helper()
	err := n.host.Accept("declaration.json", data)
	if !errors.Is(err, host.ErrRefused) {
		n.t.Fatalf("Accept = %v, want ErrRefused", err)
	}
	for _, word := range words {
		if !strings.Contains(err.Error(), word) {
			n.t.Errorf("error does not contain %q: %v", word, err)
		}
	}
	n.converge() // reapplies the last accepted declaration; the report must still show the refusal
	report := n.host.Report(context.Background())
	if report.Outcome != host.OutcomeRefused || report.Cause == "" || report.Refused == 0 {
		n.t.Errorf("outcome = %q, refused generation = %d, cause = %q; want a refusal", report.Outcome, report.Refused, report.Cause)
	}
}

// editDeclarationJSON returns d's JSON as edited by the callback, to test strict decoding. It does not sign
// the result, because the host decodes before it checks the signature.
func editDeclarationJSON(t testing.TB, d schema.Declaration, change func(map[string]any)) []byte {
	t.Helper()
	var raw map[string]any
	check(t, json.Unmarshal(encodeJSON(t, d), &raw))
	change(raw)
	return encodeJSON(t, raw)
}

func firstResource(raw map[string]any) map[string]any {
	return raw["resources"].([]any)[0].(map[string]any)
}

func TestAcceptRefusesArtifactField(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	file := schema.Resource{ID: "m/f", Type: schema.TypeFile, Path: "/etc/mesh/m/f", Content: new("one")}
	server := n.appContainer("m/c", "run")
	n.mustApply(file, server)
	before := n.inspectContainer("m/c")
	file.Content = new("two")
	data := editDeclarationJSON(t, n.nextDeclaration(file, server), func(raw map[string]any) { firstResource(raw)["artifact"] = "config" })
	n.assertRefused(data, "resources[0].artifact")
	n.converge()
	if got := n.readFile("/etc/mesh/m/f"); got != "one" {
		t.Errorf("file = %q, want one", got)
	}
	if after := n.inspectContainer("m/c"); after.ID != before.ID || !after.Started.Equal(before.Started) {
		t.Error("the container was recreated or restarted")
	}
}

func TestAcceptRefusesBuildInstructions(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	d := n.nextDeclaration(schema.Resource{ID: "m/f", Type: schema.TypeFile, Path: "/etc/mesh/m/f", Content: new("one")})
	n.assertRefused(editDeclarationJSON(t, d, func(raw map[string]any) {
		raw["resources"] = []any{map[string]any{"id": "m/b", "type": "build"}}
	}), "build")
	n.assertRefused(editDeclarationJSON(t, d, func(raw map[string]any) { raw["build"] = map[string]any{} }), "build")
	n.assertRefused(editDeclarationJSON(t, d, func(raw map[string]any) { raw["builds"] = []any{} }), "builds")
}

func TestMissingExecutableFailsOnlyItsService(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	outcome, cause := n.apply(
		schema.Resource{ID: "m/ghost", Type: schema.TypeService, Exec: "/usr/sbin/no-such-program"},
		schema.Resource{ID: "m/f", Type: schema.TypeFile, Path: "/etc/mesh/m/f", Content: new("one")},
	)
	if outcome != host.OutcomeFailed || !strings.Contains(cause, "m/ghost") || !strings.Contains(cause, "/usr/sbin/no-such-program") {
		t.Errorf("outcome = %s (%s), want a failure that names the service and its executable", outcome, cause)
	}
	if r := n.resourceStatus("m/ghost"); r.Phase != host.PhaseFailed || !strings.Contains(r.Message, "/usr/sbin/no-such-program") {
		t.Errorf("status = %+v, want a failure that names the executable", r)
	}
	if r := n.resourceStatus("m/f"); r.Phase != host.PhaseApplied {
		t.Errorf("status of the unrelated file = %+v, want applied", r)
	}
}

func TestSecretFileIsNeverExposed(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	const path, plain = "/etc/mesh/m/secrets/broker", "the-canary-of-this-test"
	file := schema.Resource{ID: "m/secret.broker", Type: schema.TypeFile, Path: path, Mode: "0400", Sealed: n.sealSecret("m", "broker", plain+"0")}
	server := schema.Resource{
		ID: "m/c", Type: schema.TypeContainer, Image: n.image, Command: []string{"run"},
		Mounts: []schema.Mount{{Source: "/etc/mesh/m/secrets", Target: "/secrets", ReadOnly: true}}, After: []string{"m/secret.broker"},
	}
	dir := filepath.Dir(n.localPath(path))
	var samples, wide atomic.Int64
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			select {
			case <-stop:
				return
			default:
			}
			entries, _ := os.ReadDir(dir)
			for _, entry := range entries {
				info, err := entry.Info()
				if err != nil {
					continue
				}
				samples.Add(1)
				if mode := info.Mode().Perm(); mode != 0o400 && mode != 0o600 {
					wide.Store(int64(mode))
				}
			}
		}
	}()
	var last string
	for i := 0; i < 20 || (samples.Load() < 100 && i < 2000); i++ { // continues if the sampler has had too little CPU time
		last = fmt.Sprint(plain, i)
		file.Sealed = n.sealSecret("m", "broker", last)
		n.mustApply(file)
	}
	close(stop)
	<-stopped
	if samples.Load() < 100 || wide.Load() != 0 {
		t.Errorf("samples = %d, permissive mode seen = %o; want at least 100 and none", samples.Load(), wide.Load())
	}
	n.mustApply(file, server)
	if got := n.readFile(path); got != last {
		t.Errorf("file = %q, want the last secret", got)
	}
	if info, err := os.Stat(n.localPath(path)); err != nil || info.Mode().Perm() != 0o400 {
		t.Errorf("mode = %v, %v; want 0400", info.Mode(), err)
	}
	cli, err := client.New(client.WithHost(n.config.Engine))
	check(t, err)
	defer cli.Close()
	inspected, err := cli.ContainerInspect(context.Background(), n.inspectContainer("m/c").ID, client.ContainerInspectOptions{})
	check(t, err)
	if bytes.Contains(inspected.Raw, []byte(plain)) {
		t.Error("the container's configuration contains the secret")
	}
	// No other file may contain the plaintext.
	check(t, filepath.WalkDir(n.root, func(name string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() || name == n.localPath(path) {
			return err
		}
		data, err := os.ReadFile(name)
		if bytes.Contains(data, []byte(plain)) {
			t.Errorf("%s contains the secret", name)
		}
		return err
	}))
}

func TestLongFilesAreReplacedAtomically(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	content := func(i int) string { return strings.Repeat(fmt.Sprint(i%10), 200_000) }
	file := schema.Resource{ID: "m/f", Type: schema.TypeFile, Path: "/etc/mesh/m/f", Content: new(content(0))}
	n.mustApply(file)
	inode := func() uint64 {
		info, err := os.Stat(n.localPath(file.Path))
		check(t, err)
		return info.Sys().(*syscall.Stat_t).Ino
	}
	var reads, torn atomic.Int64
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			select {
			case <-stop:
				return
			default:
			}
			data, err := os.ReadFile(n.localPath(file.Path))
			reads.Add(1)
			if err != nil || len(data) != 200_000 || data[0] != data[len(data)-1] {
				torn.Add(1)
			}
		}
	}()
	for i := 1; i <= 30 || reads.Load() < 30; i++ { // continues if the reader has had too little CPU time
		before := inode()
		file.Content = new(content(i))
		n.mustApply(file)
		if inode() == before {
			t.Error("the file was written in place")
		}
	}
	close(stop)
	<-stopped
	if reads.Load() < 30 || torn.Load() != 0 {
		t.Errorf("%d of %d reads saw part of a file", torn.Load(), reads.Load())
	}
}

func TestAcceptRefusesRestartOnForContainer(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	server := n.appContainer("m/c", "run")
	config := schema.Resource{ID: "m/f", Type: schema.TypeFile, Path: "/etc/mesh/m/f", Content: new("x")}
	server.RestartOn = []string{"m/f"}
	n.assertRefused(encodeJSON(t, n.nextDeclaration(server, config)), "resources[0].restart-on")
}

func TestRestartOnRestartsServiceOnce(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	program := appBinary(t)
	source, digest := n.pushArchive(map[string]string{"app*": program})
	port := testenv.FreePort(t)
	tree := schema.Resource{ID: "m/tree", Type: schema.TypeArchive, Path: "/srv/tree", Source: source, Digest: digest}
	config := schema.Resource{ID: "m/f", Type: schema.TypeFile, Path: "/etc/mesh/m/f", Content: new("one")}
	other := schema.Resource{ID: "m/o", Type: schema.TypeFile, Path: "/etc/mesh/m/o", Content: new("one")}
	service := schema.Resource{
		ID: "m/s", Type: schema.TypeService, Exec: "/srv/tree/app", Args: []string{"serve", fmt.Sprintf("127.0.0.1:%d", port), "/etc/mesh/m/f"},
		RestartOn: []string{"m/f"}, After: []string{"m/f", "m/tree"},
		Health: &schema.Health{TCP: fmt.Sprintf("127.0.0.1:%d", port)},
	}
	starts := func() int {
		data, err := os.ReadFile(filepath.Join(n.layout.State, "logs", "m.s.log"))
		check(t, err)
		return strings.Count(string(data), "started")
	}
	n.mustApply(tree, config, other, service)
	first := findProcessID(t, n.root+"/srv/tree/app")
	other.Content = new("two")
	n.mustApply(tree, config, other, service)
	if pid := findProcessID(t, n.root+"/srv/tree/app"); pid != first || starts() != 1 {
		t.Errorf("a file that is not in restart-on restarted the service")
	}
	config.Content = new("two")
	n.mustApply(tree, config, other, service)
	n.converge()
	n.restartHost()
	n.converge()
	if pid := findProcessID(t, n.root+"/srv/tree/app"); pid == first || starts() != 2 {
		t.Errorf("starts = %d, pids %s then %s; want 2 starts and a new pid", starts(), first, pid)
	}
}

func TestChangedDefinitionRecreatesOnlyThatContainer(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	a := schema.Resource{ID: "m/a", Type: schema.TypeContainer, Image: n.image, Command: []string{"run"}, Env: map[string]string{"X": "1"}}
	b := n.appContainer("m/b", "run")
	n.mustApply(a, b)
	beforeA, beforeB := n.inspectContainer("m/a"), n.inspectContainer("m/b")
	a.Env = map[string]string{"X": "2"}
	n.mustApply(a, b)
	if n.inspectContainer("m/a").ID == beforeA.ID {
		t.Error("the changed container was not recreated")
	}
	if after := n.inspectContainer("m/b"); after.ID != beforeB.ID || !after.Started.Equal(beforeB.Started) {
		t.Error("the unchanged container was recreated or restarted")
	}
	if _, err := n.engine.Inspect(context.Background(), beforeA.ID); !errors.Is(err, engine.ErrNotFound) {
		t.Error("the old container was not removed")
	}
}

func TestMountedFileChangeDoesNotRestartContainer(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	port := testenv.FreePort(t)
	file := schema.Resource{ID: "m/f", Type: schema.TypeFile, Path: "/etc/mesh/m/f", Content: new("one")}
	server := schema.Resource{
		ID: "m/c", Type: schema.TypeContainer, Image: n.image, Command: []string{"serve", ":80", "/config/f"},
		Mounts: []schema.Mount{{Source: "/etc/mesh/m", Target: "/config"}}, After: []string{"m/f"},
		Ports: []schema.Port{{Container: 80, Host: port, Address: "127.0.0.1"}},
		// Use HTTP, because the engine's proxy accepts TCP connections before the program listens.
		Health: &schema.Health{HTTP: fmt.Sprintf("http://127.0.0.1:%d/", port)},
	}
	n.mustApply(file, server)
	before := n.inspectContainer("m/c")
	file.Content = new("two")
	n.mustApply(file, server)
	if got := httpGet(t, fmt.Sprintf("http://127.0.0.1:%d/", port)); got != "two" {
		t.Errorf("file inside the container = %q, want two", got)
	}
	if after := n.inspectContainer("m/c"); after.ID != before.ID || !after.Started.Equal(before.Started) {
		t.Error("the container was recreated or restarted")
	}
}

// blobServer starts an HTTP server that returns data for every path.
func blobServer(t testing.TB, data []byte) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(data) }))
	t.Cleanup(server.Close)
	return server.URL
}

func TestArchiveIsFetchedFromAnyHTTPServer(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	files := map[string]string{"index.html": "hello"}
	source, digest := n.pushArchive(files)
	tree := schema.Resource{ID: "m/a", Type: schema.TypeArchive, Path: "/srv/one", Source: source, Digest: digest}
	n.mustApply(tree)
	elsewhere := blobServer(t, buildTar(t, files))
	other := tree
	other.Path, other.Source = "/srv/two", elsewhere+"/anything"
	n.mustApply(other)
	if got := n.readFile("/srv/two/index.html"); got != "hello" {
		t.Errorf("index.html = %q, want hello", got)
	}
	if _, err := os.Lstat(n.localPath("/srv/one")); err == nil {
		t.Error("the archive's old path was not removed")
	}
}

func TestArchiveDigestMismatchKeepsPreviousVersion(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	source, digest := n.pushArchive(map[string]string{"index.html": "good"})
	tree := schema.Resource{ID: "m/site", Type: schema.TypeArchive, Path: "/srv/site", Source: source, Digest: digest}
	n.mustApply(tree)
	bad := tree
	bad.Digest = schema.Digest([]byte("what was declared"))
	bad.Source = blobServer(t, buildTar(t, map[string]string{"index.html": "evil"})) + "/blob"
	outcome, cause := n.apply(bad)
	if outcome != host.OutcomeFailed || !strings.Contains(cause, "m/site") || !strings.Contains(cause, bad.Digest) {
		t.Errorf("outcome = %s (%s), want a failure that names m/site and its digest", outcome, cause)
	}
	if r := n.resourceStatus("m/site"); r.Phase != host.PhaseFailed || r.Message == "" {
		t.Errorf("status = %+v, want failed with a message", r)
	}
	if got := n.readFile("/srv/site/index.html"); got != "good" {
		t.Errorf("index.html = %q, want good", got)
	}
}

func TestUnresponsiveContainerIsReportedFailing(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	port := testenv.FreePort(t)
	n.mustApply(
		schema.Resource{ID: "m/f", Type: schema.TypeFile, Path: "/etc/mesh/m/f", Content: new("one")},
		schema.Resource{
			ID: "m/c", Type: schema.TypeContainer, Image: n.image, Command: []string{"serve", ":80", "/config/f"},
			Mounts: []schema.Mount{{Source: "/etc/mesh/m", Target: "/config"}},
			Ports:  []schema.Port{{Container: 80, Host: port, Address: "127.0.0.1"}},
			Health: &schema.Health{HTTP: fmt.Sprintf("http://127.0.0.1:%d/", port), Interval: 1},
		})
	if r := n.resourceStatus("m/c"); r.Phase != host.PhaseRunning {
		t.Fatalf("status = %+v, want running", r)
	}
	cli, err := client.New(client.WithHost(n.config.Engine))
	check(t, err)
	defer cli.Close()
	id := n.inspectContainer("m/c").ID
	_, err = cli.ContainerKill(context.Background(), id, client.ContainerKillOptions{Signal: "STOP"})
	check(t, err)
	n.waits.ProbeTimeout = 500 * time.Millisecond
	eventually(t, "a stopped process is reported as failing", func() bool {
		r := n.resourceStatus("m/c")
		return r.Phase == host.PhaseFailing && r.Message != ""
	})
	if !n.inspectContainer("m/c").Running() {
		t.Error("the container exited, so the health check was not tested")
	}
	_, err = cli.ContainerKill(context.Background(), id, client.ContainerKillOptions{Signal: "CONT"})
	check(t, err)
	n.waits.ProbeTimeout = timing.Default.ProbeTimeout
	eventually(t, "the container is healthy again", func() bool { return n.resourceStatus("m/c").Phase == host.PhaseRunning })
}
