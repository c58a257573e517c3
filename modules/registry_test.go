package modules_test

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

const registryModule = "registry"

// pushRegistryImage builds the image of the mesh-registry program and pushes it with client, as an air-gapped
// installation does.
func pushRegistryImage(t *testing.T, client *registry.Client) registry.Image {
	t.Helper()
	return pushRegistryImageAs(t, client, carried.RegistryReference)
}

func pushRegistryImageAs(t *testing.T, client *registry.Client, reference string) registry.Image {
	t.Helper()
	image, err := carried.Registry(testenv.Program(t, "../cmd/mesh-registry"))(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	pushed, err := client.PushLayout(t.Context(), image.Dir, reference)
	if err != nil {
		t.Fatal(err)
	}
	return pushed
}

// buildRegistryModule builds modules/registry from scratch with the regular builder.
func buildRegistryModule(t *testing.T, client *registry.Client) compose.Manifest {
	t.Helper()
	return buildRegistryModuleWithImage(t, client, carried.RegistryReference)
}

func buildRegistryModuleWithImage(t *testing.T, client *registry.Client, reference string) compose.Manifest {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(registryModule, "module.json"))
	if err != nil {
		t.Fatal(err)
	}
	repository := testenv.Git(t)
	repository.Write("modules/registry/module.json", strings.Replace(string(text), carried.RegistryReference, reference, 1))
	repository.Commit("The registry")
	return buildRegistryFrom(t, client, repository.URL(), nil)
}

// buildRegistryFrom builds the registry module from a Git repository. current is the module's current
// manifest, or nil.
func buildRegistryFrom(t *testing.T, client *registry.Client, repository string, current *schema.CurrentManifest) compose.Manifest {
	t.Helper()
	b := &builder.Builder{Name: "b", Work: t.TempDir(), Registry: client}
	if err := b.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.Close() })
	result := b.Build(t.Context(), schema.Job{Schema: schema.Version, ID: "build", Repository: repository, Path: "modules/registry", Current: current}, nil)
	if result.Manifest == nil {
		t.Fatalf("%s: %+v\n%s", result.Outcome, result.Error, result.Log)
	}
	return compose.Manifest{Digest: result.Digest, Document: *result.Manifest}
}

func TestLongRegistryImageIsOrdinaryUpstreamArtifact(t *testing.T) {
	t.Parallel()
	module := parseModules(t, ".")[registryModule]
	if module == nil || len(module.Artifacts) != 1 || module.Artifacts["server"].Kind != schema.KindUpstream {
		t.Fatalf("module = %+v, want one upstream artifact named server", module)
	}
	store := registrytest.Start(t)
	pushRegistryImage(t, store.Client(t))
	manifest := buildRegistryModule(t, store.Client(t)).Document
	server := manifest.Resources[slices.IndexFunc(manifest.Resources, func(r schema.Resource) bool { return r.ID == "server" })]
	repository, digest, _ := strings.Cut(strings.TrimPrefix(server.Image, schema.RegistryName+"/"), "@")
	if repository != registry.ImageRepository(registryModule, "server") || digest != manifest.Artifacts["server"].Digest {
		t.Errorf("image = %s, want the server artifact in the module's repository", server.Image)
	}
	if err := store.Client(t).Resolve(t.Context(), repository, digest); err != nil {
		t.Errorf("the manifest's image is not in the registry: %v", err)
	}
	if upstream := manifest.Artifacts["server"].Upstream; upstream == nil || upstream.Reference != carried.RegistryReference || upstream.Digest != digest {
		t.Errorf("upstream = %+v, want the bundled image's reference and digest", upstream)
	}
}

// registryNode is a node whose host runs only the registry module.
type registryNode struct {
	t       *testing.T
	name    string
	address string
	engine  string
	host    *host.Host
	ca      *pki.CA
	tokens  ed25519.PrivateKey
}

// registryNodes is a counter that gives each test node a unique name and address. Names must differ because
// the nodes share a container engine. Addresses must differ because every registry listens on the same port.
var registryNodes atomic.Int32

func startRegistry(t *testing.T) *registryNode {
	t.Helper()
	store := registrytest.Start(t)
	pushRegistryImage(t, store.Client(t))
	return startRegistryAt(t, "", store, buildRegistryModule(t, store.Client(t)))
}

// startRegistryAt deploys the registry module on a new node at address, or at a unique loopback address if
// address is empty. store is an existing registry, from which the node pulls the module's image.
func startRegistryAt(t *testing.T, address string, store *registrytest.Registry, manifest compose.Manifest) *registryNode {
	t.Helper()
	number, pid := registryNodes.Add(1), os.Getpid()
	if address == "" {
		address = fmt.Sprintf("127.%d.%d.%d", 64+pid%64, pid/64%256, number)
	}
	n := &registryNode{t: t, name: fmt.Sprintf("r%dn%d", pid, number), address: address, engine: testenv.Engine(t)}
	var err error
	if n.ca, err = pki.NewCA("test"); err != nil {
		t.Fatal(err)
	}
	certificate, key, err := n.ca.Issue("registry", []string{n.address})
	if err != nil {
		t.Fatal(err)
	}
	var public ed25519.PublicKey
	if public, n.tokens, err = ed25519.GenerateKey(nil); err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalPKIXPublicKey(public)
	if err != nil {
		t.Fatal(err)
	}
	layout := host.NewLayout(t.TempDir())
	identity, err := host.LoadIdentity(layout)
	if err != nil {
		t.Fatal(err)
	}
	keys := identity.Public(n.name)
	seal := func(module, name string, value []byte) schema.Sealed {
		sealed, err := pki.Seal(keys.Sealing, pki.SealInfo("test", n.name, keys.Fingerprint, module, name, "1"), value)
		if err != nil {
			t.Fatal(err)
		}
		return sealed
	}
	given := func(name string, value []byte) compose.Secret {
		return compose.Secret{Module: registryModule, Name: name, Given: true, Sealed: seal(registryModule, "secret."+name, value)}
	}
	token := seal("host", "token", []byte(store.Token("*", registry.ActionPull)))
	out, err := compose.Compose(compose.Input{
		Node: n.name,
		Mesh: compose.Mesh{
			Nodes: []compose.Node{{
				Name: n.name, Address: n.address, Platform: "linux/" + runtime.GOARCH, Schema: schema.Version,
				Capabilities: []string{"container-runtime"}, Fingerprint: keys.Fingerprint,
			}},
			Assignments: []compose.Assignment{{Module: registryModule, Node: n.name}},
			Manifests:   map[string]compose.Manifest{registryModule: manifest},
		},
		Secrets: []compose.Secret{
			given("certificate", certificate), given("certificate-key", key),
			given("token-key", pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})),
			given("s3", []byte("{}")),
		},
		ArtifactStore: &schema.ArtifactStore{URL: store.URL, CA: store.CA, Fingerprint: store.Fingerprint, Token: &token},
	})
	if err != nil || len(out.Blocked) > 0 {
		t.Fatalf("compose: %v, %+v", err, out.Blocked)
	}
	n.applyDeclaration(layout, out.Declaration)
	return n
}

// signDeclaration signs and encodes a declaration as the controller does.
func signDeclaration(t *testing.T, key ed25519.PrivateKey, declaration schema.Declaration) []byte {
	t.Helper()
	declaration.Epoch, declaration.Generation = 1, 1
	if err := pki.SignDeclaration(key, &declaration); err != nil {
		t.Fatal(err)
	}
	text, err := schema.Canonical(declaration)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func (n *registryNode) applyDeclaration(layout host.Layout, declaration schema.Declaration) {
	n.t.Helper()
	public, signing, err := ed25519.GenerateKey(nil)
	if err != nil {
		n.t.Fatal(err)
	}
	text := signDeclaration(n.t, signing, declaration)
	config := host.Config{
		Mesh: "test", Node: n.name, DeclarationKey: public, Engine: n.engine, ProxyPort: testenv.FreePort(n.t), Version: "test",
	}
	if n.host, err = host.Open(config, layout, slog.New(slog.NewTextHandler(n.t.Output(), nil))); err != nil {
		n.t.Fatal(err)
	}
	serving, stop := context.WithCancel(context.Background())
	served := make(chan struct{})
	go func() { defer close(served); n.host.Serve(serving) }()
	n.t.Cleanup(func() {
		if err := n.host.Dismantle(context.Background()); err != nil {
			n.t.Errorf("dismantle: %v", err)
		}
		stop()
		<-served
		n.host.Close()
		_ = exec.Command("docker", "-H", n.engine, "image", "rm", "-f", strings.Replace(
			declaration.Resources[len(declaration.Resources)-1].Image, schema.RegistryName, "127.0.0.1:"+strconv.Itoa(config.ProxyPort), 1)).Run()
	})
	if err := n.host.Accept("declaration", text); err != nil {
		n.t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(n.t.Context(), 2*time.Minute)
	defer cancel()
	if outcome, cause, err := n.host.Converge(ctx); err != nil || outcome != host.OutcomeApplied {
		n.t.Fatalf("Converge = %s (%s), %v; want applied", outcome, cause, err)
	}
}

// serverStatus returns the reported status of the registry's container.
func (n *registryNode) serverStatus() schema.ResourceStatus {
	n.t.Helper()
	for _, resource := range n.host.Observe(n.t.Context()).Resources {
		if resource.ID == registryModule+"/server" {
			return resource
		}
	}
	n.t.Fatal("the registry is missing from the report")
	return schema.ResourceStatus{}
}

// inspectContainer runs docker inspect on the registry's container.
func (n *registryNode) inspectContainer(format string) string {
	n.t.Helper()
	out, err := exec.Command("docker", "-H", n.engine, "inspect", "--format", format, engine.Name(n.name, registryModule+"/server")).CombinedOutput()
	if err != nil {
		n.t.Fatalf("%v: %s", err, out)
	}
	return strings.TrimSpace(string(out))
}

// pingRegistry requests /v2/ and returns the status code.
func (n *registryNode) pingRegistry(token string) int {
	n.t.Helper()
	return n.pingRegistryVia((&net.Dialer{}).DialContext, token)
}

// pingRegistryVia is like pingRegistry, but connects with dial.
func (n *registryNode) pingRegistryVia(dial func(ctx context.Context, network, address string) (net.Conn, error), token string) int {
	n.t.Helper()
	roots := x509.NewCertPool()
	roots.AddCert(n.ca.Cert)
	request, err := http.NewRequestWithContext(n.t.Context(), http.MethodGet, "https://"+n.address+":5000/v2/", nil)
	if err != nil {
		n.t.Fatal(err)
	}
	if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	response, err := (&http.Transport{DialContext: dial, DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: roots}}).RoundTrip(request)
	if err != nil {
		n.t.Fatal(err)
	}
	_ = response.Body.Close()
	return response.StatusCode
}

func TestRegistryModuleServesOnItsNode(t *testing.T) {
	t.Parallel()
	n := startRegistry(t)
	if status := n.pingRegistry(""); status != http.StatusUnauthorized {
		t.Errorf("status without a token = %d, want 401", status)
	}
	token := registry.SignToken(n.tokens, registry.Claims{Subject: "test", IssuedAt: time.Now()})
	if status := n.pingRegistry(token); status != http.StatusOK {
		t.Errorf("status with a valid token = %d, want 200", status)
	}
	if s := n.serverStatus(); s.Phase != host.PhaseRunning {
		t.Errorf("phase = %s (%s), want running", s.Phase, s.Message)
	}
}

func TestLongUnresponsiveRegistryIsReportedFailing(t *testing.T) {
	t.Parallel()
	n := startRegistry(t)
	pid, err := strconv.Atoi(n.inspectContainer("{{.State.Pid}}"))
	if err != nil || pid < 2 {
		t.Fatalf("invalid container pid %d: %v", pid, err)
	}
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Kill(pid, syscall.SIGCONT) })
	phase := func(want string) func() error {
		return func() error {
			if s := n.serverStatus(); s.Phase != want {
				return fmt.Errorf("phase = %s (%s), want %s", s.Phase, s.Message, want)
			}
			return nil
		}
	}
	eventually(t, "the stopped registry is failing", phase(host.PhaseFailing))
	if running := n.inspectContainer("{{.State.Running}} {{.RestartCount}}"); running != "true 0" {
		t.Errorf("running and restart count = %s, want true 0", running)
	}
	if err := syscall.Kill(pid, syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the registry is healthy again", phase(host.PhaseRunning))
}
