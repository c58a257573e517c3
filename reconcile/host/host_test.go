package host_test

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"flag"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/timing"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

func TestMain(m *testing.M) {
	extendTimeouts()
	testenv.RunChildIfRequested(map[string]func(...string) error{"dieDuringPause": dieDuringPause})
	if len(os.Args) > 1 && os.Args[1] == faultHostArg {
		applyAndCrashAtFaultPoint(os.Args[2:])
		return
	}
	increaseParallelism()
	testenv.Run(m, registrytest.Leaks())
}

// increaseParallelism runs three tests per core unless -parallel is set, because the tests mostly wait for
// health checks.
func increaseParallelism() {
	flag.Parse()
	given := false
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == "test.parallel" })
	if !given {
		_ = flag.Set("test.parallel", strconv.Itoa(3*runtime.GOMAXPROCS(0)))
	}
}

// appBinary returns the compiled binary of testdata/app.
func appBinary(t testing.TB) string {
	t.Helper()
	program, err := os.ReadFile(testenv.Program(t, "testdata/app"))
	check(t, err)
	return string(program)
}

// node is a test fixture: a host with its own keys, root directory and registry.
type node struct {
	t            testing.TB
	name         string
	root         string
	config       host.Config
	layout       host.Layout
	waits        timing.Waits // used by every host that the node opens in this process
	key          ed25519.PrivateKey
	registry     *registrytest.Registry
	front        *registrytest.Front // optional proxy in front of the registry
	client       *registry.Client
	identity     host.Identity
	host         *host.Host
	engine       *engine.Engine
	image        string // image reference of testdata/app, as it appears in declarations
	stopServe    func()
	gen          int64
	web, service string // URLs of the container and the service that twoModuleVersions declares
}

// nodeNames generates unique node names, because the tests share an engine.
var nodeNames = struct {
	sync.Mutex
	n int
}{}

func newNode(t testing.TB) *node {
	t.Helper()
	return newNodeOn(t, testenv.Engine(t))
}

// newNodeOn returns a node that uses the engine at address, or no engine if address is empty.
func newNodeOn(t testing.TB, address string) *node {
	t.Helper()
	nodeNames.Lock()
	nodeNames.n++
	name := "t" + strconv.Itoa(os.Getpid()) + "n" + strconv.Itoa(nodeNames.n)
	nodeNames.Unlock()
	public, key, err := ed25519.GenerateKey(nil)
	check(t, err)
	n := &node{t: t, name: name, root: t.TempDir(), key: key, waits: timing.Default, registry: registrytest.Start(t)}
	n.client = n.registry.Client(t)
	n.layout = host.NewLayout(n.root)
	n.config = host.Config{
		Mesh: "test", Node: name, DeclarationKey: public, Engine: address, ProxyPort: testenv.FreePort(t), Version: "test",
	}
	testenv.ShareLoopback(t, address, n.config.ProxyPort)
	n.identity, err = host.LoadIdentity(n.layout)
	check(t, err)
	if address != "" {
		n.engine, err = engine.Open(address)
		check(t, err)
		n.image = n.pushAppImage("modules/app/app")
	}
	n.openHost()
	t.Cleanup(n.tearDown)
	return n
}

func (n *node) openHost() {
	n.t.Helper()
	h, err := host.Open(n.config, n.layout, testLog(n.t))
	check(n.t, err)
	h.UseWaits(&n.waits)
	ctx, cancel := context.WithCancel(context.Background())
	served := make(chan struct{})
	go func() { defer close(served); h.Serve(ctx) }()
	n.host, n.stopServe = h, func() { cancel(); <-served }
}

func (n *node) closeHost() {
	if n.host != nil {
		n.stopServe()
		n.host.Close()
		n.host = nil
	}
}

// restartHost simulates a restart of the host process.
func (n *node) restartHost() {
	n.t.Helper()
	n.closeHost()
	n.openHost()
}

func (n *node) tearDown() {
	if n.host == nil {
		n.openHost()
	}
	if err := n.host.Destroy(context.Background()); err != nil {
		n.t.Errorf("Destroy: %v", err)
	}
	n.closeHost()
	if n.engine == nil {
		return
	}
	_ = n.engine.RemoveImage(context.Background(), n.engineImageName(n.image))
	_ = n.engine.Close()
}

// engineImageName returns the engine's reference for an image in the mesh's registry.
func (n *node) engineImageName(image string) string {
	return "127.0.0.1:" + strconv.Itoa(n.config.ProxyPort) + "/" + strings.TrimPrefix(image, schema.RegistryName+"/")
}

type logWriter struct{ t testing.TB }

func (w logWriter) Write(p []byte) (int, error) {
	w.t.Log(strings.TrimSpace(string(p)))
	return len(p), nil
}

func testLog(t testing.TB) *slog.Logger {
	return slog.New(slog.NewTextHandler(logWriter{t}, nil))
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// buildTar returns a tar archive of files. A trailing "*" in a name marks an executable.
func buildTar(t testing.TB, files map[string]string) []byte {
	t.Helper()
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	names := make([]string, 0, len(files))
	for name := range files {
		names = append(names, name)
	}
	slices.Sort(names)
	for _, name := range names {
		mode := int64(0o644)
		if strings.HasSuffix(name, "*") {
			mode = 0o755
		}
		check(t, w.WriteHeader(&tar.Header{Name: strings.TrimSuffix(name, "*"), Mode: mode, Size: int64(len(files[name])), Typeflag: tar.TypeReg}))
		_, err := w.Write([]byte(files[name]))
		check(t, err)
	}
	check(t, w.Close())
	return out.Bytes()
}

func (n *node) pushAppImage(repository string) string {
	n.t.Helper()
	// The node's name makes the image unique. Podman would delete a shared one for one test while another creates a container from it.
	return n.pushOCILayout(repository, n.buildImageLayout(map[string]string{"app*": appBinary(n.t), "node": n.name}))
}

// buildImageLayout returns the directory of an OCI image with the files and the entrypoint /app.
func (n *node) buildImageLayout(files map[string]string) string {
	n.t.Helper()
	data := buildTar(n.t, files)
	file := filepath.Join(n.t.TempDir(), "layer.tar")
	check(n.t, os.WriteFile(file, data, 0o600))
	layout := n.t.TempDir()
	_, err := n.client.BundleImage(context.Background(), layout, registry.BundleImage{
		Layer: file, Digest: schema.Digest(data), Size: int64(len(data)), Platform: "linux/amd64", Entrypoint: []string{"/app"},
	})
	check(n.t, err)
	return layout
}

func (n *node) pushOCILayout(repository, layout string) string {
	n.t.Helper()
	image, err := n.client.PushImageLayout(context.Background(), repository, layout)
	check(n.t, err)
	return schema.RegistryName + "/" + repository + "@" + image.Digest
}

// pushArchive uploads a tar archive of files to the registry.
func (n *node) pushArchive(files map[string]string) (source, digest string) {
	n.t.Helper()
	return n.pushTar(buildTar(n.t, files))
}

func (n *node) pushTar(data []byte) (source, digest string) {
	n.t.Helper()
	digest = schema.Digest(data)
	check(n.t, n.client.PushBlob(context.Background(), "modules/app", digest, int64(len(data)), func() (io.ReadCloser, error) {
		return io.NopCloser(bytes.NewReader(data)), nil
	}))
	return "https://" + schema.RegistryName + "/v2/modules/app/blobs/" + digest, digest
}

// sealSecret seals a module's secret to this node.
func (n *node) sealSecret(module, secret, value string) *schema.Sealed {
	n.t.Helper()
	public := n.identity.Public(n.name)
	sealed, err := pki.Seal(public.Sealing, pki.SealInfo("test", n.name, public.Fingerprint, module, secret, "1"), []byte(value))
	check(n.t, err)
	return &sealed
}

// nextDeclaration returns a signed declaration of the resources with the next generation number.
func (n *node) nextDeclaration(resources ...schema.Resource) schema.Declaration {
	n.t.Helper()
	n.gen++
	token := n.registry.Token("*", registry.ActionPull)
	public := n.identity.Public(n.name)
	sealed, err := pki.Seal(public.Sealing, pki.SealInfo("test", n.name, public.Fingerprint, "host", "token", "1"), []byte(token))
	check(n.t, err)
	settings := schema.ArtifactStore{URL: n.registry.URL, CA: n.registry.CA, Fingerprint: n.registry.Fingerprint, Token: &sealed}
	if n.front != nil {
		reach := n.front.Reach()
		settings.URL, settings.CA, settings.Fingerprint = reach.URL, reach.CA, reach.Fingerprint
	}
	store, err := json.Marshal(settings)
	check(n.t, err)
	d := schema.Declaration{
		Schema: schema.Version, Node: n.name, Epoch: 1, Generation: n.gen, Resources: resources,
		Modules: map[string]string{},
		Host: schema.HostSection{
			Config:    map[string]json.RawMessage{schema.ConfigArtifactStore: store},
			Telemetry: map[string]json.RawMessage{}, Access: map[string]json.RawMessage{},
		},
		Devices:   schema.DeviceSection{Assignments: []json.RawMessage{}},
		Instances: []json.RawMessage{}, Site: schema.SiteSection{CacheImages: []string{}},
	}
	for _, r := range resources {
		module, _, _ := strings.Cut(r.ID, "/")
		d.Modules[module] = manifestDigest(n.gen)
	}
	if d.Resources == nil {
		d.Resources = []schema.Resource{}
	}
	n.signDeclaration(&d)
	return d
}

// manifestDigest returns the fake manifest digest that test declarations use for every module in a
// generation.
func manifestDigest(generation int64) string {
	return schema.Digest(strconv.AppendInt(nil, generation, 10))
}

func (n *node) signDeclaration(d *schema.Declaration) {
	n.t.Helper()
	var err error
	d.Hash, err = schema.HashDeclaration(*d)
	check(n.t, err)
	check(n.t, pki.SignDeclaration(n.key, d))
}

func encodeJSON(t testing.TB, v any) []byte {
	t.Helper()
	data, err := json.Marshal(v)
	check(t, err)
	return data
}

// apply delivers a declaration of the resources and runs a reconcile pass.
func (n *node) apply(resources ...schema.Resource) (outcome, cause string) {
	n.t.Helper()
	check(n.t, n.host.Accept("declaration.json", encodeJSON(n.t, n.nextDeclaration(resources...))))
	return n.converge()
}

func (n *node) converge() (outcome, cause string) {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	outcome, cause, err := n.host.Converge(ctx)
	check(n.t, err)
	if _, output := schema.CutOutput(cause); output != "" {
		n.t.Errorf("cause = %q, want no application output", cause)
	}
	if outcome != host.OutcomeApplied { // as mesh-host apply prints it
		report := n.host.Report(ctx)
		cause = schema.JoinOutput(cause, report.ModuleFault(report.Failures().Module()).Output)
	}
	return outcome, cause
}

// mustApply is like apply, but fails the test unless the outcome is applied.
func (n *node) mustApply(resources ...schema.Resource) {
	n.t.Helper()
	if outcome, cause := n.apply(resources...); outcome != host.OutcomeApplied {
		n.t.Fatalf("outcome = %s (%s), want applied", outcome, cause)
	}
}

func (n *node) inspectContainer(id string) engine.Container {
	n.t.Helper()
	c, err := n.engine.Inspect(context.Background(), engine.Name(n.name, id))
	check(n.t, err)
	return c
}

func (n *node) resourceStatus(id string) schema.ResourceStatus {
	n.t.Helper()
	for _, r := range n.host.Observe(context.Background()).Resources {
		if r.ID == id {
			return r
		}
	}
	n.t.Fatalf("%s is not in the report", id)
	return schema.ResourceStatus{}
}

func (n *node) localPath(declared string) string { return n.root + declared }

func (n *node) readFile(declared string) string {
	n.t.Helper()
	data, err := os.ReadFile(n.localPath(declared))
	check(n.t, err)
	return string(data)
}

func eventually(t testing.TB, description string, ok func() bool) {
	t.Helper()
	testenv.Eventually(t, testenv.Timeout, description, ok)
}
