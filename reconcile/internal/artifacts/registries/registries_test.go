package registries_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/registry/server"
	"github.com/mesh-control/mesh/schema"
)

// registryMesh is a test mesh with a real registry server, to which the modules named "registry" and
// "builder" are already published.
type registryMesh struct {
	*mesh
	first *registrytest.Registry
	port  int
}

func newRegistryMesh(t *testing.T) *registryMesh {
	t.Helper()
	store := registrytest.Start(t)
	m := &registryMesh{first: store, mesh: newMesh(t, func(c *reconcile.Config) { c.RegistryKey = store.Key })}
	m.Uses(inventory.Registry{URL: store.URL, CA: store.CA, Fingerprint: store.Fingerprint})
	m.port = testenv.FreePort(t)
	for _, module := range []schema.Manifest{
		newManifest("registry", "1", func(d *schema.Manifest) {
			d.Provides = []schema.Provision{{Name: "artifact-store", Scope: "mesh", Port: m.port}}
			d.OwnSecrets = map[string]schema.OwnSecret{}
			for _, name := range []string{"certificate", "certificate-key", "token-key"} {
				d.OwnSecrets[name] = schema.OwnSecret{Path: "/etc/registry/" + name, Given: true}
			}
		}),
		newManifest("builder", "1", func(d *schema.Manifest) {
			d.Requires = []schema.Requirement{{Name: "artifact-store"}}
			d.Secrets = map[string]string{"artifact-store": "/etc/builder/store.json"}
		}),
	} {
		module.Artifacts = nil // no test pulls these modules' images
		r := buildResult(module)
		var err error
		if r.Digest, err = store.Client(t).PublishManifest(t.Context(), module, nil, nil); err != nil {
			t.Fatal(err)
		}
		m.Hold(r)
	}
	return m
}

// addLoopbackNode adds a node with its own loopback address.
func (m *registryMesh) addLoopbackNode(name string) *fakeHost {
	m.t.Helper()
	n := m.AddNode(name)
	n.Keys.Address = "127.0.1." + name[1:]
	mustCall(m.mesh, api.NodeAdd, n.Keys)
	n.ConsumeDeclarations()
	return n
}

// publishArchive pushes a module with one archive to a registry and returns the build result.
func (m *registryMesh) publishArchive(client *registry.Client, module, version string) schema.Result {
	m.t.Helper()
	text := []byte("the files of " + module + version)
	layer := registry.Layer{
		Artifact: "site", Digest: schema.Digest(text), Size: int64(len(text)), MediaType: schema.MediaTypeTar,
		Open: func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(text)), nil },
	}
	document := newManifest(module, version, func(d *schema.Manifest) {
		d.Artifacts = map[string]schema.Built{"site": {Kind: schema.KindArchive, Digest: layer.Digest, Size: layer.Size, MediaType: layer.MediaType}}
		d.Resources = []schema.Resource{{ID: "files", Type: schema.TypeArchive, Path: "/srv/" + module, Digest: layer.Digest,
			Source: "https://" + schema.RegistryName + "/v2/modules/" + module + "/blobs/" + layer.Digest}}
	})
	r := buildResult(document)
	var err error
	if r.Digest, err = client.PublishManifest(m.t.Context(), document, []registry.Layer{layer}, nil); err != nil {
		m.t.Fatal(err)
	}
	return r
}

// startRegistry runs a registry server with the secrets in a node's declaration, until stop is called.
func (m *registryMesh) startRegistry(n *fakeHost, d schema.Declaration, dir string) (stop func()) {
	m.t.Helper()
	block, _ := pem.Decode(n.UnsealFile(d, "registry/secret.token-key"))
	public, err := x509.ParsePKIXPublicKey(block.Bytes)
	if err != nil {
		m.t.Fatal(err)
	}
	server, err := server.New(server.Config{
		Dir: dir, Certificate: n.UnsealFile(d, "registry/secret.certificate"), Key: n.UnsealFile(d, "registry/secret.certificate-key"),
		Public: public.(ed25519.PublicKey), Listen: []string{net.JoinHostPort(n.Keys.Address, strconv.Itoa(m.port))},
	})
	if err != nil {
		m.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(ctx) }()
	var stopped bool
	stop = func() {
		if !stopped {
			stopped = true
			cancel()
			<-ended
		}
	}
	m.t.Cleanup(stop)
	return stop
}

// deployRegistry issues credentials for the registry module, assigns the module to node n and pushes. The
// fake host then reports the declaration as applied.
func (m *registryMesh) deployRegistry(n *fakeHost) schema.Declaration {
	m.t.Helper()
	if out := mustCall(m.mesh, api.RegistryIssue, api.NodeRef{Node: n.Name}); out.InUse || out.Name != "registry@"+n.Name {
		m.t.Fatalf("issued registry = %+v, want it inactive and named after its node", out)
	}
	m.Assign("registry", n.Name)
	if pushed := m.PlanAndPush(n.Name); len(pushed.Blocked) > 0 {
		m.t.Fatalf("blocked = %+v, want none", pushed.Blocked)
	}
	d := n.NextDeclaration()
	n.ReportApplied(d)
	return d
}

func (m *registryMesh) registryStatus(name string) api.Registry {
	m.t.Helper()
	all := mustCall(m.mesh, api.RegistryList, api.None{}).Registries
	at := slices.IndexFunc(all, func(r api.Registry) bool { return r.Name == name })
	if at < 0 {
		m.t.Fatalf("there is no %s among %+v", name, all)
	}
	return all[at]
}

func (m *registryMesh) waitForRegistryCopy(name string) api.Registry {
	m.t.Helper()
	waitUntil(m.t, "the copy finishes for "+name, func() bool { return m.registryStatus(name).Copy.State == api.CopyDone })
	return m.registryStatus(name)
}

// hostRegistryClient returns the registry settings in a declaration and the client that a host would create from
// them.
func (m *registryMesh) hostRegistryClient(n *fakeHost, d schema.Declaration) (schema.ArtifactStore, *registry.Client) {
	m.t.Helper()
	var store schema.ArtifactStore
	if err := json.Unmarshal(d.Host.Config[schema.ConfigArtifactStore], &store); err != nil {
		m.t.Fatal(err)
	}
	token, err := pki.Open(n.Sealing, *store.Token)
	if err != nil {
		m.t.Fatal(err)
	}
	return store, registrytest.Client(m.t, registry.Config{URL: store.URL, CA: store.CA, Fingerprint: store.Fingerprint, Token: string(token), Attempts: 1})
}

// builderClient returns a registry client with the builder's credential from a declaration.
func (m *registryMesh) builderClient(n *fakeHost, d schema.Declaration) *registry.Client {
	m.t.Helper()
	var c schema.Credential
	if err := json.Unmarshal(n.UnsealFile(d, "builder/credential.artifact-store"), &c); err != nil {
		m.t.Fatal(err)
	}
	return registrytest.Client(m.t, registry.Config{URL: c.URL, CA: c.CA, Fingerprint: c.Fingerprint, Token: c.Password, Attempts: 1})
}

// adminClient returns a client with pull and push access to the whole registry.
func (m *registryMesh) adminClient(name string) *registry.Client {
	m.t.Helper()
	all, err := inventory.Registries(m.t.Context(), m.Pool)
	if err != nil {
		m.t.Fatal(err)
	}
	at := slices.IndexFunc(all, func(r inventory.Registry) bool { return r.Name() == name })
	return registrytest.Client(m.t, registry.Config{
		URL: all[at].URL, Fingerprint: all[at].Fingerprint, Attempts: 1,
		Token: registry.SignToken(m.Config.RegistryKey, registry.Claims{Access: []registry.Access{{Repository: "*", Actions: []string{"pull", "push"}}}}),
	})
}

// runFakeBuild requests a build, responds with r and waits until it is recorded.
func (m *registryMesh) runFakeBuild(node string, r schema.Result) {
	m.t.Helper()
	m.Builder(node, func(reconciletest.Work) *schema.Result { return &r })
	build := mustCall(m.mesh, api.BuildRequest, api.BuildRequestIn{Repository: r.Repository, Path: r.Path, Ref: r.Ref}).Builds[0]
	waitUntil(m.t, "the build is recorded", func() bool {
		return mustCall(m.mesh, api.BuildShow, api.BuildShowIn{ID: build.ID}).Build.State == string(schema.OutcomeBuilt)
	})
}

func TestLongRegistryMoveTakesEffectOnPush(t *testing.T) {
	m := newRegistryMesh(t)
	n1, n2 := m.addLoopbackNode("n1"), m.addLoopbackNode("n2")
	m.Assign("builder", "n2")
	m.PlanAndPush("n2")
	before := n2.NextDeclaration()
	n2.ReportApplied(before)
	old := m.builderClient(n2, before)
	web := m.publishArchive(old, "web", "1")
	m.Hold(web)

	// Deploying a second registry does not affect other nodes.
	declared := m.deployRegistry(n1)
	if plan := m.PlanNode("n2"); len(plan.Changes) > 0 || len(plan.Blocked) > 0 {
		t.Errorf("plan for n2 = %+v, want no changes from an inactive registry", plan)
	}
	// Start switching to the new registry before it is running. The copy must wait for that registry, and
	// must resume after a controller restart.
	mustCall(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "n1", Use: true})
	if why := m.waitForRegistryCopyFailure("registry@n1").Copy.Message; !strings.Contains(why, "registry@n1 is unavailable") {
		t.Errorf("copy message = %q, want it to name the unavailable target", why)
	}
	m.Stop()
	m.startRegistry(n1, declared, t.TempDir())
	m.Start()
	mustCall(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "n1", Use: true})
	if moved := m.waitForRegistryCopy("registry@n1"); !moved.InUse || len(moved.Copy.Missing) > 0 || moved.Copy.Bytes == 0 {
		t.Fatalf("registry = %+v, want active with everything copied", moved)
	}

	// The builder keeps publishing to the old registry until its node receives a new declaration. Its
	// artifacts must then be copied to the new registry, and planNode must wait for that copy.
	shop := m.publishArchive(old, "shop", "1")
	m.runFakeBuild("n2", shop)
	m.Assign("shop", "n2")
	if plan := m.PlanNode("n2"); !slices.ContainsFunc(plan.Changes, func(c api.Change) bool {
		return c.Resource == "host.config.artifact-store"
	}) {
		t.Errorf("changes = %+v, want host.config.artifact-store", plan.Changes)
	}
	if users := m.registryStatus("foundation").Told; !slices.Contains(users, "n2") {
		t.Errorf("users of the old registry = %v, want n2 among them", users)
	}
	m.PlanAndPush("n2")
	after := n2.WaitForDeclarationAfter(before)
	store, host := m.hostRegistryClient(n2, after)
	if want := "https://127.0.1.1:" + strconv.Itoa(m.port); store.URL != want {
		t.Errorf("declared registry URL = %s, want %s", store.URL, want)
	}
	for _, r := range []schema.Result{web, shop} {
		if err := host.Resolve(t.Context(), "modules/"+r.Module, r.Digest); err != nil {
			t.Errorf("resolve module built before the push: %v", err)
		}
	}
	if got, want := findResource(t, after, "shop/files").Source, shop.Manifest.Resources[0].Source; got != want {
		t.Errorf("archive source = %s, want %s", got, want)
	}
	if err := host.Resolve(t.Context(), "modules/blog", m.publishArchive(m.builderClient(n2, after), "blog", "1").Digest); err != nil {
		t.Errorf("resolve module built after the push: %v", err)
	}
	n2.ReportApplied(after)
	expectAPIError(m.mesh, api.AssignmentRemove, api.UnassignIn{Module: "registry", Node: "n1"}, api.CodeConflict, "registry@n1", "mesh registry move")
	expectAPIError(m.mesh, api.NodeForget, api.NodeRef{Node: "n1"}, api.CodeConflict, "registry@n1")
}

func TestLongRegistryFailsOverToCopy(t *testing.T) {
	m := newRegistryMesh(t)
	n1, n2, n3 := m.addLoopbackNode("n1"), m.addLoopbackNode("n2"), m.addLoopbackNode("n3")
	web := m.publishArchive(m.first.Client(t), "web", "1")
	m.Hold(web)
	stopActive := m.startRegistry(n1, m.deployRegistry(n1), t.TempDir())
	mustCall(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "n1", Use: true})
	m.waitForRegistryCopy("registry@n1")
	m.startRegistry(n3, m.deployRegistry(n3), t.TempDir())
	mustCall(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "n3"})
	if backup := m.waitForRegistryCopy("registry@n3"); backup.InUse {
		t.Fatal("a plain copy activated its target")
	}
	shop := m.publishArchive(m.adminClient("registry@n1"), "shop", "1") // published after the copy to the standby registry
	m.Hold(shop)

	stopActive()
	mustCall(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "n3", Use: true, Lost: true})
	restored := m.waitForRegistryCopy("registry@n3")
	if !restored.InUse || len(restored.Copy.Missing) == 0 ||
		!slices.ContainsFunc(restored.Copy.Missing, func(s string) bool { return strings.Contains(s, "shop") }) ||
		slices.ContainsFunc(restored.Copy.Missing, func(s string) bool { return strings.Contains(s, "web") }) {
		t.Fatalf("copy = %+v, want the registry active with shop missing and web present", restored.Copy)
	}
	m.PlanAndPush("n2")
	_, host := m.hostRegistryClient(n2, n2.NextDeclaration())
	if err := host.Resolve(t.Context(), "modules/web", web.Digest); err != nil {
		t.Error(err)
	}
	// n3's declaration still points to the registry that went down. That must not block new builds.
	m.runFakeBuild("n2", m.publishArchive(m.adminClient("registry@n3"), "blog", "1"))
	m.AwaitWork("registry.follow")
}

// This simulates a controller crash after the new registry became active but before the remaining content was
// copied from the old one.
func TestLongRegistryMoveResumesAfterSwitch(t *testing.T) {
	m := newRegistryMesh(t)
	n1 := m.addLoopbackNode("n1")
	m.startRegistry(n1, m.deployRegistry(n1), t.TempDir())
	mustCall(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "n1", Use: true})
	m.waitForRegistryCopy("registry@n1")
	late := m.publishArchive(m.first.Client(t), "late", "1")
	m.Transact(func(tx pgx.Tx) error {
		if _, err := tx.Exec(t.Context(), `UPDATE mesh.registry_copies SET state = 'copying'`); err != nil {
			return err
		}
		return m.Host.Context().Work.Enqueue(t.Context(), tx, "registry.copy", "registry@n1", time.Time{})
	})
	if moved := m.waitForRegistryCopy("registry@n1"); !moved.InUse {
		t.Errorf("registry = %+v, want it still active", moved)
	}
	if err := m.adminClient("registry@n1").Resolve(t.Context(), "modules/late", late.Digest); err != nil {
		t.Error(err)
	}
}

// The mesh switches registries twice, but the builder's node gets no new declaration. The builder therefore
// still publishes to the original registry. The built artifacts must be copied from the original registry to
// the active one.
func TestLongBuildIsCopiedAfterTwoRegistryMoves(t *testing.T) {
	m := newRegistryMesh(t)
	n1, n2, n3 := m.addLoopbackNode("n1"), m.addLoopbackNode("n2"), m.addLoopbackNode("n3")
	m.Assign("builder", "n2")
	m.PlanAndPush("n2")
	before := n2.NextDeclaration()
	n2.ReportApplied(before)
	for _, n := range []*fakeHost{n1, n3} {
		m.startRegistry(n, m.deployRegistry(n), t.TempDir())
		mustCall(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: n.Name, Use: true})
		m.waitForRegistryCopy("registry@" + n.Name)
	}
	shop := m.publishArchive(m.builderClient(n2, before), "shop", "1")
	m.runFakeBuild("n2", shop)
	m.PlanNode("n2")
	if err := m.adminClient("registry@n3").Resolve(t.Context(), "modules/shop", shop.Digest); err != nil {
		t.Error(err)
	}
}

func TestRegistryMoveIsExclusiveAndCancellable(t *testing.T) {
	m := newRegistryMesh(t)
	n1, n3 := m.addLoopbackNode("n1"), m.addLoopbackNode("n3")
	declared := m.deployRegistry(n1)
	m.deployRegistry(n3)
	mustCall(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "n1", Use: true})
	expectAPIError(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "n3", Use: true}, api.CodeConflict, "registry@n1", "mesh registry copy --to n1")
	waitUntil(t, "the move waits", func() bool { return m.registryStatus("registry@n1").Copy.State == api.CopyWaiting })
	mustCall(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "n1"})
	m.startRegistry(n1, declared, t.TempDir())
	mustCall(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "n1"})
	if copied := m.waitForRegistryCopy("registry@n1"); copied.InUse {
		t.Error("a cancelled move switched registries")
	}
	// Start moving the registry to n3. Then start a move to n1 with Lost set, as if the active registry had
	// been destroyed. The second move must cancel the first.
	mustCall(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "n3", Use: true})
	mustCall(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "n1", Use: true, Lost: true})
	if cancelled := m.registryStatus("registry@n3"); cancelled.InUse || cancelled.Copy != nil {
		t.Errorf("copy to n3 = %+v, want it cancelled", cancelled.Copy)
	}
}

func TestReissueTrustsOldAndNewRegistryCertificates(t *testing.T) {
	m := newRegistryMesh(t)
	n1 := m.addLoopbackNode("n1")
	first, dir := m.deployRegistry(n1), t.TempDir()
	stop := m.startRegistry(n1, first, dir)
	mustCall(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "n1", Use: true})
	m.waitForRegistryCopy("registry@n1")
	mustCall(m.mesh, api.RegistryIssue, api.NodeRef{Node: "n1"})
	m.PlanAndPush("n1")
	second := n1.WaitForDeclarationAfter(first)
	if bytes.Equal(n1.UnsealFile(first, "registry/secret.certificate"), n1.UnsealFile(second, "registry/secret.certificate")) {
		t.Fatal("reissuing did not change the certificate")
	}
	_, host := m.hostRegistryClient(n1, second)
	if _, err := host.Tags(t.Context(), "modules/none"); err != nil {
		t.Errorf("connect with the old certificate: %v", err)
	}
	stop()
	m.startRegistry(n1, second, dir)
	if _, err := host.Tags(t.Context(), "modules/none"); err != nil {
		t.Errorf("connect with the new certificate: %v", err)
	}
}
