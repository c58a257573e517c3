package compose

import (
	"encoding/json"
	"math/rand"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

const fingerprint = "sha256:node-key"

func newNode(name string) Node {
	return Node{
		Name: name, Address: "10.0.0." + name[1:], Platform: "linux/amd64", Schema: 1, Capabilities: []string{"container-runtime"}, Fingerprint: fingerprint,
	}
}

func newManifest(module string, change func(*schema.Manifest)) Manifest {
	m := schema.Manifest{Schema: 1, Module: module, Recipe: "sha256:r"}
	if change != nil {
		change(&m)
	}
	return Manifest{Digest: "sha256:" + module, Document: m}
}

func newContainer(id string, env map[string]string) schema.Resource {
	return schema.Resource{ID: id, Type: schema.TypeContainer, Image: "registry.mesh/x@sha256:aa", Env: env}
}

func newSealed(data string) schema.Sealed {
	return schema.Sealed{Recipient: fingerprint, Info: "i", Data: []byte(data)}
}

func newInput(nodes []Node, assignments []Assignment, manifests ...Manifest) Input {
	mesh := Mesh{Nodes: nodes, Assignments: assignments, Manifests: map[string]Manifest{}}
	for _, m := range manifests {
		mesh.Manifests[m.Document.Module] = m
	}
	return Input{Mesh: mesh, Node: nodes[0].Name}
}

func mustCompose(t testing.TB, in Input) Output {
	t.Helper()
	out, err := Compose(in)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func resourceIDs(d schema.Declaration) []string {
	var out []string
	for _, resource := range d.Resources {
		out = append(out, resource.ID)
	}
	return out
}

func findResource(t testing.TB, d schema.Declaration, id string) schema.Resource {
	t.Helper()
	for _, resource := range d.Resources {
		if resource.ID == id {
			return resource
		}
	}
	t.Fatalf("no resource %s in %v", id, resourceIDs(d))
	return schema.Resource{}
}

func blockedReasons(blocked []api.Blocked) string {
	var out []string
	for _, b := range blocked {
		out = append(out, b.Module+":"+b.Reason)
	}
	return strings.Join(out, " ")
}

func TestAssignmentChangesOnlyItsNode(t *testing.T) {
	t.Parallel()
	m := newManifest("web", func(m *schema.Manifest) { m.Resources = []schema.Resource{newContainer("web", nil)} })
	before := newInput([]Node{newNode("n1"), newNode("n2")}, nil, m)
	after := before
	after.Mesh.Assignments = []Assignment{{Module: "web", Node: "n1"}}
	for name, changes := range map[string]bool{"n1": true, "n2": false} {
		before.Node, after.Node = name, name
		a, b := mustCompose(t, before).Declaration.Hash, mustCompose(t, after).Declaration.Hash
		if (a != b) != changes {
			t.Errorf("%s: hash went from %s to %s, want a change: %t", name, a, b, changes)
		}
	}
}

func TestComposeAddsRequiredProviders(t *testing.T) {
	t.Parallel()
	provider := func(name, provision string) Manifest {
		return newManifest(name, func(m *schema.Manifest) {
			m.Provides = []schema.Provision{{Name: provision, Scope: "node"}}
			m.Resources = []schema.Resource{newContainer("run", nil)}
		})
	}
	networking := newManifest("networking", func(m *schema.Manifest) {
		m.Requires = []schema.Requirement{{Name: "private-network"}, {Name: "name-resolution"}}
	})
	out := mustCompose(t, newInput([]Node{newNode("n1")}, []Assignment{{Module: "networking", Node: "n1"}},
		networking, provider("wireguard", "private-network"), provider("resolver", "name-resolution")))
	if len(out.Blocked) > 0 {
		t.Fatalf("blocked = %v, want none", out.Blocked)
	}
	findResource(t, out.Declaration, "wireguard/run")
	findResource(t, out.Declaration, "resolver/run")
	if added := out.Resolution.Brought(); len(added) != 2 {
		t.Errorf("added dependencies = %v, want two", added)
	}
}

func TestMissingCapabilityBlocksModule(t *testing.T) {
	t.Parallel()
	m := newManifest("gpu", func(m *schema.Manifest) {
		m.Capabilities = []string{"cuda"}
		m.Resources = []schema.Resource{newContainer("run", nil)}
	})
	out := mustCompose(t, newInput([]Node{newNode("n1")}, []Assignment{{Module: "gpu", Node: "n1"}}, m))
	if blockedReasons(out.Blocked) != "gpu:CapabilityMissing" || len(out.Declaration.Resources) != 0 {
		t.Fatalf("blocked = %v, resources = %v; want CapabilityMissing and no resources", out.Blocked, resourceIDs(out.Declaration))
	}
	for _, word := range []string{"cuda", "n1"} {
		if !strings.Contains(out.Blocked[0].Message, word) {
			t.Errorf("%q does not name %s", out.Blocked[0].Message, word)
		}
	}
}

func TestExistingModuleKeepsClaim(t *testing.T) {
	t.Parallel()
	claiming := func(name string) Manifest {
		return newManifest(name, func(m *schema.Manifest) {
			m.Claims = []schema.Claim{{Role: "database-server"}}
			m.Resources = []schema.Resource{newContainer("run", nil)}
		})
	}
	in := newInput([]Node{newNode("n1")}, []Assignment{{Module: "db", Node: "n1"}, {Module: "another", Node: "n1"}}, claiming("db"), claiming("another"))
	previous := Empty("n1")
	previous.Modules["db"] = "sha256:db"
	previous.Resources = []schema.Resource{newContainer("db/run", nil)}
	in.Previous = &previous
	out := mustCompose(t, in)
	if blockedReasons(out.Blocked) != "another:ClaimHeld" {
		t.Fatalf("blocked = %v, want another:ClaimHeld", out.Blocked)
	}
	for _, word := range []string{"db", "database-server", "n1"} {
		if !strings.Contains(out.Blocked[0].Message, word) {
			t.Errorf("%q does not name %s", out.Blocked[0].Message, word)
		}
	}
}

func TestUnresolvedArtifactBlocksModule(t *testing.T) {
	t.Parallel()
	bad := newManifest("bad", func(m *schema.Manifest) {
		m.Resources = []schema.Resource{{ID: "run", Type: schema.TypeContainer, Artifact: "server"}}
	})
	good := newManifest("good", func(m *schema.Manifest) { m.Resources = []schema.Resource{newContainer("run", nil)} })
	out := mustCompose(t, newInput([]Node{newNode("n1")}, []Assignment{{Module: "bad", Node: "n1"}, {Module: "good", Node: "n1"}}, bad, good))
	if blockedReasons(out.Blocked) != "bad:ArtifactKeyword" || !strings.Contains(out.Blocked[0].Message, "run") {
		t.Fatalf("blocked = %v, want bad:ArtifactKeyword for resource run", out.Blocked)
	}
	if got := resourceIDs(out.Declaration); !slices.Equal(got, []string{"good/run"}) {
		t.Errorf("resources = %v, want only good/run", got)
	}
}

func TestBlockedModuleDoesNotBlockOthers(t *testing.T) {
	t.Parallel()
	good := newManifest("good", func(m *schema.Manifest) { m.Resources = []schema.Resource{newContainer("run", nil)} })
	cases := map[string]Manifest{
		Unresolved: newManifest("bad", func(m *schema.Manifest) { m.Requires = []schema.Requirement{{Name: "nowhere"}} }),
		SettingMissing: newManifest("bad", func(m *schema.Manifest) {
			m.Settings = map[string]schema.Setting{"size": {Type: "integer"}}
			m.Resources = []schema.Resource{newContainer("run", map[string]string{"SIZE": "${size}"})}
		}),
		SettingInvalid: newManifest("bad", func(m *schema.Manifest) {
			m.Settings = map[string]schema.Setting{"size": {Type: "integer", Default: json.RawMessage(`"x"`)}}
		}),
		UnknownReference: newManifest("bad", func(m *schema.Manifest) {
			m.Resources = []schema.Resource{newContainer("run", map[string]string{"X": "${provision.other.host}"})}
		}),
		PlatformMissing: newManifest("bad", func(m *schema.Manifest) {
			m.Artifacts = map[string]schema.Built{"x": {Platforms: []string{"linux/arm64"}}}
		}),
		SchemaTooNew: newManifest("bad", func(m *schema.Manifest) { m.Schema = 2 }),
		DependencyCycle: newManifest("bad", func(m *schema.Manifest) {
			a, b := newContainer("a", nil), newContainer("b", nil)
			a.After, b.After = []string{"b"}, []string{"a"}
			m.Resources = []schema.Resource{a, b}
		}),
		SecretNotMade: newManifest("bad", func(m *schema.Manifest) { m.OwnSecrets = map[string]schema.OwnSecret{"key": {Path: "/k"}} }),
		NotBuilt:      {},
	}
	for reason, bad := range cases {
		t.Run(reason, func(t *testing.T) {
			t.Parallel()
			in := newInput([]Node{newNode("n1")}, []Assignment{{Module: "bad", Node: "n1"}, {Module: "good", Node: "n1"}}, good)
			if reason != NotBuilt {
				in.Mesh.Manifests["bad"] = bad
			}
			out := mustCompose(t, in)
			if blockedReasons(out.Blocked) != "bad:"+reason {
				t.Fatalf("blocked = %v, want bad:%s", out.Blocked, reason)
			}
			if got := resourceIDs(out.Declaration); !slices.Equal(got, []string{"good/run"}) {
				t.Errorf("resources = %v, want only good/run", got)
			}
		})
	}
}

func TestBlockedModuleKeepsPreviousResources(t *testing.T) {
	t.Parallel()
	m := newManifest("web", func(m *schema.Manifest) {
		m.Requires = []schema.Requirement{{Name: "gone"}}
		m.Resources = []schema.Resource{newContainer("run", map[string]string{"V": "2"})}
	})
	in := newInput([]Node{newNode("n1")}, []Assignment{{Module: "web", Node: "n1"}}, m)
	previous := Empty("n1")
	previous.Modules["web"] = "sha256:old"
	previous.Resources = []schema.Resource{newContainer("web/run", map[string]string{"V": "1"})}
	in.Previous = &previous
	out := mustCompose(t, in)
	if blockedReasons(out.Blocked) != "web:Unresolved" {
		t.Fatalf("blocked = %v, want web:Unresolved", out.Blocked)
	}
	if changes := Diff(&previous, &out.Declaration); len(changes) != 0 {
		t.Errorf("changes = %v, want none for a blocked module", changes)
	}
	if out.Declaration.Modules["web"] != "sha256:old" {
		t.Errorf("modules = %v, want web at sha256:old", out.Declaration.Modules)
	}
}

func TestBindings(t *testing.T) {
	t.Parallel()
	db := func(name string) Manifest {
		return newManifest(name, func(m *schema.Manifest) {
			m.Provides = []schema.Provision{{Name: "postgresql", Scope: "mesh", Port: 5432, Grants: "/g"}}
		})
	}
	app := newManifest("app", func(m *schema.Manifest) {
		m.Requires = []schema.Requirement{{Name: "postgresql"}}
		m.Resources = []schema.Resource{newContainer("run", map[string]string{"DB": "${provision.postgresql.host}:${provision.postgresql.port}"})}
	})
	nodes := []Node{newNode("n1"), newNode("n2"), newNode("n3")}
	oneProvider := []Assignment{{Module: "app", Node: "n1"}, {Module: "db", Node: "n2"}}
	out := mustCompose(t, newInput(nodes, oneProvider, app, db("db")))
	if len(out.Blocked) > 0 {
		t.Fatalf("blocked = %v, want none", out.Blocked)
	}
	if got := findResource(t, out.Declaration, "app/run").Env["DB"]; got != "10.0.0.2:5432" {
		t.Errorf("DB = %q, want 10.0.0.2:5432", got)
	}
	twoProviders := append(slices.Clone(oneProvider), Assignment{Module: "db", Node: "n3"})
	out = mustCompose(t, newInput(nodes, twoProviders, app, db("db")))
	if blockedReasons(out.Blocked) != "app:Ambiguous" || !strings.Contains(out.Blocked[0].Message, "db@n2, db@n3") {
		t.Fatalf("blocked = %v, want app:Ambiguous listing both providers", out.Blocked)
	}
	twoProviders[0].Bindings = map[string]string{"postgresql": "db@n3"}
	out = mustCompose(t, newInput(nodes, twoProviders, app, db("db")))
	if got := findResource(t, out.Declaration, "app/run").Env["DB"]; got != "10.0.0.3:5432" {
		t.Errorf("DB = %q, want 10.0.0.3:5432", got)
	}
	twoProviders[0].Bindings = map[string]string{"postgresql": "db@n1"}
	if out = mustCompose(t, newInput(nodes, twoProviders, app, db("db"), db("other"))); len(out.Blocked) > 0 {
		t.Errorf("blocked = %v, want the bound provider added as a dependency", out.Blocked)
	}
}

// ${module.commit} expands to the commit that the manifest was built from, so unrelated newer commits do not
// change the declaration.
func TestModuleCommitReference(t *testing.T) {
	t.Parallel()
	app := newManifest("app", func(m *schema.Manifest) {
		m.Source.Commit = strings.Repeat("c", 40)
		m.Resources = []schema.Resource{newContainer("run", map[string]string{"VERSION": "${module.commit}"})}
	})
	out := mustCompose(t, newInput([]Node{newNode("n1")}, []Assignment{{Module: "app", Node: "n1"}}, app))
	if len(out.Blocked) > 0 {
		t.Fatalf("blocked = %v, want none", out.Blocked)
	}
	if got := findResource(t, out.Declaration, "app/run").Env["VERSION"]; got != strings.Repeat("c", 40) {
		t.Errorf("VERSION = %q, want the manifest's commit", got)
	}
}

func TestFoundationProvidesArtifactStore(t *testing.T) {
	t.Parallel()
	builder := newManifest("builder", func(m *schema.Manifest) {
		m.Requires = []schema.Requirement{{Name: "artifact-store"}}
		m.Secrets = map[string]string{"artifact-store": "/etc/store.json"}
		m.Resources = []schema.Resource{newContainer("run", map[string]string{"STORE": "${provision.artifact-store.host}"})}
	})
	in := newInput([]Node{newNode("n1")}, []Assignment{{Module: "builder", Node: "n1"}}, builder)
	if out := mustCompose(t, in); blockedReasons(out.Blocked) != "builder:Unresolved" || !strings.Contains(out.Blocked[0].Message, "artifact-store") {
		t.Fatalf("blocked = %v, want builder:Unresolved for artifact-store", out.Blocked)
	}
	in.Mesh.InUse = []InUse{{Provision: "artifact-store", Module: FoundationModule, Host: "10.0.0.9", Port: 5000}}
	if out := mustCompose(t, in); blockedReasons(out.Blocked) != "builder:SecretNotMade" {
		t.Fatalf("blocked = %v, want builder:SecretNotMade", out.Blocked)
	}
	in.Credentials = []Credential{{Consumer: "builder", Provision: "artifact-store", Provider: FoundationModule, Sealed: newSealed("c")}}
	in.ArtifactStore = &schema.ArtifactStore{URL: "https://10.0.0.9:5000"}
	out := mustCompose(t, in)
	if len(out.Blocked) > 0 {
		t.Fatalf("blocked = %v, want none", out.Blocked)
	}
	if got := findResource(t, out.Declaration, "builder/run").Env["STORE"]; got != "10.0.0.9" {
		t.Errorf("STORE = %q, want 10.0.0.9", got)
	}
	if file := findResource(t, out.Declaration, "builder/credential.artifact-store"); file.Path != "/etc/store.json" || file.Mode != "0400" || file.Sealed == nil {
		t.Errorf("credential file = %+v, want sealed /etc/store.json with mode 0400", file)
	}
	if len(out.Declaration.Host.Config[schema.ConfigArtifactStore]) == 0 {
		t.Error("host config has no artifact-store")
	}
}

// Consumers must keep using the active registry. A newly assigned registry is still empty, so they must not
// bind to it even if it runs on their own node.
func TestConsumersBindToProviderInUse(t *testing.T) {
	t.Parallel()
	store := newManifest("registry", func(m *schema.Manifest) {
		m.Provides = []schema.Provision{{Name: "artifact-store", Scope: "mesh", Port: 5000}}
	})
	app := newManifest("app", func(m *schema.Manifest) {
		m.Requires = []schema.Requirement{{Name: "artifact-store"}}
		m.Resources = []schema.Resource{newContainer("run", map[string]string{"STORE": "${provision.artifact-store.host}:${provision.artifact-store.port}"})}
	})
	in := newInput([]Node{newNode("n1"), newNode("n2"), newNode("n3")}, []Assignment{
		{Module: "app", Node: "n1"}, {Module: "registry", Node: "n1"}, {Module: "registry", Node: "n2"}, {Module: "registry", Node: "n3"},
	}, app, store)
	in.Mesh.InUse = []InUse{{Provision: "artifact-store", Module: "registry", Node: "n2", Host: "10.0.0.2", Port: 5000}}
	out := mustCompose(t, in)
	if len(out.Blocked) > 0 {
		t.Fatalf("blocked = %v, want none", out.Blocked)
	}
	if got := findResource(t, out.Declaration, "app/run").Env["STORE"]; got != "10.0.0.2:5000" {
		t.Errorf("STORE = %q, want 10.0.0.2:5000", got)
	}
	for bound, want := range map[string]string{"registry@n2": "", "registry@n3": "app:Unresolved"} {
		in.Mesh.Assignments[0].Bindings = map[string]string{"artifact-store": bound}
		if out := mustCompose(t, in); blockedReasons(out.Blocked) != want {
			t.Errorf("bound to %s: blocked = %v, want %q", bound, out.Blocked, want)
		}
	}
}

func TestModuleIsBlockedUntilSecretIsGenerated(t *testing.T) {
	t.Parallel()
	m := newManifest("db", func(m *schema.Manifest) {
		m.OwnSecrets = map[string]schema.OwnSecret{"superuser": {Path: "/etc/db/superuser"}}
		m.Resources = []schema.Resource{newContainer("run", nil)}
	})
	in := newInput([]Node{newNode("n1")}, []Assignment{{Module: "db", Node: "n1"}}, m)
	out := mustCompose(t, in)
	if blockedReasons(out.Blocked) != "db:SecretNotMade" || !strings.Contains(out.Blocked[0].Message, `"superuser"`) || len(out.Declaration.Resources) > 0 {
		t.Fatalf("blocked = %v, resources = %v; want SecretNotMade for superuser and no resources", out.Blocked, resourceIDs(out.Declaration))
	}
	in.Secrets = []Secret{{Module: "db", Name: "superuser", Sealed: newSealed("s")}}
	out = mustCompose(t, in)
	if len(out.Blocked) > 0 {
		t.Fatalf("blocked = %v, want none", out.Blocked)
	}
	if file := findResource(t, out.Declaration, "db/secret.superuser"); file.Path != "/etc/db/superuser" || file.Mode != "0400" {
		t.Errorf("secret file = %+v, want /etc/db/superuser with mode 0400", file)
	}
	if run := findResource(t, out.Declaration, "db/run"); !slices.Contains(run.After, "db/secret.superuser") {
		t.Errorf("after = %v, want it to include the secret file", run.After)
	}
}

func TestUnusableSecretReportsNameAndRemedy(t *testing.T) {
	t.Parallel()
	m := newManifest("shop", func(m *schema.Manifest) {
		m.OwnSecrets = map[string]schema.OwnSecret{"licence": {Path: "/l", Given: true}}
	})
	in := newInput([]Node{newNode("n1")}, []Assignment{{Module: "shop", Node: "n1"}}, m)
	in.Secrets = []Secret{{Module: "shop", Name: "licence", Given: true, Sealed: schema.Sealed{Recipient: "sha256:older"}}}
	out := mustCompose(t, in)
	if blockedReasons(out.Blocked) != "shop:SecretNotUsable" || !strings.Contains(out.Blocked[0].Message, "licence") ||
		out.Blocked[0].Remedy != "mesh secret give shop licence --node n1" {
		t.Fatalf("blocked = %v, want shop:SecretNotUsable with the secret's name and remedy", out.Blocked)
	}
}

func TestUnsetOperatorSecretBlocksModule(t *testing.T) {
	t.Parallel()
	m := newManifest("shop", func(m *schema.Manifest) {
		m.OwnSecrets = map[string]schema.OwnSecret{"licence": {Path: "/l", Given: true}}
	})
	good := newManifest("good", func(m *schema.Manifest) { m.Resources = []schema.Resource{newContainer("run", nil)} })
	in := newInput([]Node{newNode("n1")}, []Assignment{{Module: "shop", Node: "n1"}, {Module: "good", Node: "n1"}}, m, good)
	in.Secrets = []Secret{{Module: "shop", Name: "licence", Sealed: newSealed("generated")}}
	out := mustCompose(t, in)
	if blockedReasons(out.Blocked) != "shop:SecretNotGiven" || !strings.Contains(out.Blocked[0].Message, `"licence"`) {
		t.Fatalf("blocked = %v, want shop:SecretNotGiven for licence", out.Blocked)
	}
	findResource(t, out.Declaration, "good/run")
}

func TestModuleCannotReferenceOtherModulesSecret(t *testing.T) {
	t.Parallel()
	db := newManifest("db", func(m *schema.Manifest) { m.OwnSecrets = map[string]schema.OwnSecret{"superuser": {Path: "/s"}} })
	thief := newManifest("thief", func(m *schema.Manifest) {
		m.Resources = []schema.Resource{newContainer("run", map[string]string{"P": "${secret.superuser.path}"})}
	})
	in := newInput([]Node{newNode("n1")}, []Assignment{{Module: "db", Node: "n1"}, {Module: "thief", Node: "n1"}}, db, thief)
	in.Secrets = []Secret{{Module: "db", Name: "superuser", Sealed: newSealed("s")}}
	if out := mustCompose(t, in); blockedReasons(out.Blocked) != "thief:UnknownReference" {
		t.Fatalf("blocked = %v, want thief:UnknownReference", out.Blocked)
	}
}

func TestPathsHaveOneOwner(t *testing.T) {
	t.Parallel()
	one := newManifest("one", func(m *schema.Manifest) {
		m.Resources = []schema.Resource{{ID: "a", Type: schema.TypeArchive, Path: "/etc/one", Digest: "sha256:x"}}
	})
	content := "x"
	two := newManifest("two", func(m *schema.Manifest) {
		m.Resources = []schema.Resource{{ID: "f", Type: schema.TypeFile, Path: "/etc/one/sub/f", Content: &content}}
	})
	out := mustCompose(t, newInput([]Node{newNode("n1")}, []Assignment{{Module: "one", Node: "n1"}, {Module: "two", Node: "n1"}}, one, two))
	if blockedReasons(out.Blocked) != "two:PathConflict" || !strings.Contains(out.Blocked[0].Message, "one/a") {
		t.Fatalf("blocked = %v, want two:PathConflict with one/a", out.Blocked)
	}
}

// A host refuses a declaration that publishes a port twice. So if two modules want the same port, the one
// that already publishes it keeps it. The other module stays at its previous version.
func TestExistingModuleKeepsPublishedPort(t *testing.T) {
	t.Parallel()
	publishing := func(id string, port int) schema.Resource {
		r := newContainer(id, nil)
		r.Ports = []schema.Port{{Container: port}}
		return r
	}
	module := func(name, digest string, port int) Manifest {
		m := newManifest(name, func(m *schema.Manifest) { m.Resources = []schema.Resource{publishing("run", port)} })
		m.Digest = digest
		return m
	}
	in := newInput([]Node{newNode("n1")}, []Assignment{{Module: "api", Node: "n1"}, {Module: "new", Node: "n1"}, {Module: "web", Node: "n1"}},
		module("api", "sha256:changed", 8080), module("new", "sha256:new", 8080), module("web", "sha256:changed-too", 8080))
	previous := Empty("n1")
	previous.Modules = map[string]string{"api": "sha256:api", "web": "sha256:web"}
	previous.Resources = []schema.Resource{publishing("api/run", 9090), publishing("web/run", 8080)}
	in.Previous = &previous
	out := mustCompose(t, in)
	if blockedReasons(out.Blocked) != "api:ClaimHeld new:ClaimHeld" {
		t.Fatalf("blocked = %v, want api and new with ClaimHeld", out.Blocked)
	}
	if want := "resource api/run publishes port 8080/tcp, which web/run already uses"; out.Blocked[0].Message != want {
		t.Errorf("message = %q, want %q", out.Blocked[0].Message, want)
	}
	if got := resourceIDs(out.Declaration); !slices.Equal(got, []string{"api/run", "web/run"}) {
		t.Fatalf("resources = %v, want api/run and web/run", got)
	}
	if port := findResource(t, out.Declaration, "api/run").Ports[0].Container; port != 9090 {
		t.Errorf("api port = %d, want the previous port 9090", port)
	}
}

func TestRequiringModuleNameSuggestsItsProvision(t *testing.T) {
	t.Parallel()
	postgres := newManifest("postgres", func(m *schema.Manifest) { m.Provides = []schema.Provision{{Name: "postgresql", Scope: "node"}} })
	web := newManifest("web", func(m *schema.Manifest) { m.Requires = []schema.Requirement{{Name: "postgres"}} })
	out := mustCompose(t, newInput([]Node{newNode("n1")}, []Assignment{{Module: "web", Node: "n1"}}, postgres, web))
	if blockedReasons(out.Blocked) != "web:Unresolved" || !strings.Contains(out.Blocked[0].Remedy, "postgres is a module; require its provision postgresql") {
		t.Errorf("blocked = %+v, want web:Unresolved suggesting postgresql", out.Blocked)
	}
}

func TestUnknownSettingErrorListsAvailableSettings(t *testing.T) {
	t.Parallel()
	err := CheckSettings(map[string]schema.Setting{"port": {}, "greeting": {}}, map[string]string{"greting": "hi"})
	if want := "setting greting: the module has no such setting; available settings: greeting, port"; err == nil || err.Error() != want {
		t.Errorf("err = %v, want %s", err, want)
	}
}

func TestOrderFollowsDependencies(t *testing.T) {
	t.Parallel()
	content := "x"
	run := newContainer("a-run", nil)
	run.After = []string{"z-config"}
	m := newManifest("m", func(m *schema.Manifest) {
		m.Resources = []schema.Resource{run,
			{ID: "z-config", Type: schema.TypeFile, Path: "/d/sub/f", Content: &content},
			{ID: "zz-dir", Type: schema.TypeDirectory, Path: "/d"}}
	})
	out := mustCompose(t, newInput([]Node{newNode("n1")}, []Assignment{{Module: "m", Node: "n1"}}, m))
	if got := resourceIDs(out.Declaration); !slices.Equal(got, []string{"m/zz-dir", "m/z-config", "m/a-run"}) {
		t.Errorf("order = %v, want directory, file, container", got)
	}
}

// A plan that removes a module should make clear that its data is not deleted.
func TestDiffNotesThatRemovedDirectoriesRemain(t *testing.T) {
	t.Parallel()
	before := Empty("n1")
	before.Resources = []schema.Resource{{ID: "db/data", Type: schema.TypeDirectory, Path: "/srv/db"}, {ID: "db/server", Type: schema.TypeContainer}}
	after := Empty("n1")
	changes := Diff(&before, &after)
	if len(changes) != 2 || changes[0].Detail != "" || changes[1].Action != "remove" || changes[1].Detail != "/srv/db stays, with its files" {
		t.Errorf("changes = %+v, want two removals with a note only on the directory", changes)
	}
}

func TestDiffElidesLongValues(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("settings that stay, ", 20)
	with := func(version string) *schema.Declaration {
		d := Empty("n1")
		d.Resources = []schema.Resource{{ID: "m/run", Type: schema.TypeContainer, Command: []string{"serve", long + "version " + version + ", " + long}}}
		return &d
	}
	changes := Diff(with("one"), with("three"))
	want := "command: …ings that stay, version one, settings that stay, s… -> …ings that stay, version three, settings that stay, s…"
	if len(changes) != 1 || changes[0].Detail != want {
		t.Errorf("changes %+v, want %s", changes, want)
	}
}

func TestDiffMasksSecrets(t *testing.T) {
	t.Parallel()
	a, b := Empty("n1"), Empty("n1")
	one, two := newSealed("one-canary"), newSealed("two-canary")
	x, y := "x-canary", "y-canary"
	a.Resources = []schema.Resource{
		{ID: "m/s", Type: "file", Path: "/s", Sealed: &one}, {ID: "m/c", Type: "file", Path: "/c", Content: &x},
		newContainer("m/gone", nil), newContainer("m/run", map[string]string{"P": "a-canary"}),
	}
	b.Resources = []schema.Resource{
		{ID: "m/s", Type: "file", Path: "/s", Sealed: &two}, {ID: "m/c", Type: "file", Path: "/c", Content: &y},
		newContainer("m/run", map[string]string{"P": "b-canary"}), newContainer("m/new", nil),
	}
	changes := Diff(&a, &b)
	text, _ := json.Marshal(changes)
	if strings.Contains(string(text), "canary") {
		t.Errorf("diff leaks a secret or file content: %s", text)
	}
	var actions []string
	for _, change := range changes {
		actions = append(actions, change.Action+" "+change.Resource)
	}
	want := []string{"update m/s", "update m/c", "recreate m/run", "create m/new", "remove m/gone"}
	if !slices.Equal(actions, want) {
		t.Errorf("got %v, want %v", actions, want)
	}
	if changes := Diff(&b, &b); len(changes) != 0 {
		t.Errorf("diff of identical declarations = %v, want none", changes)
	}
}

// drawRandomInput generates a random mesh that may contain conflicts, missing providers and cycles.
func drawRandomInput(t *rapid.T) Input {
	provisions := []string{"p", "q", "r"}
	nodes := []Node{newNode("n1"), newNode("n2"), newNode("n3")}
	in := Input{Node: "n1", Mesh: Mesh{Nodes: nodes, Manifests: map[string]Manifest{}}}
	for _, module := range []string{"a", "b", "c", "d", "e"} {
		if rapid.Bool().Draw(t, "built") {
			in.Mesh.Manifests[module] = newManifest(module, func(m *schema.Manifest) {
				for _, provision := range provisions {
					switch rapid.IntRange(0, 5).Draw(t, "relation") {
					case 0:
						m.Provides = append(m.Provides, schema.Provision{Name: provision, Scope: rapid.SampledFrom([]string{"node", "mesh"}).Draw(t, "scope"), Port: 1})
					case 1:
						m.Requires = append(m.Requires, schema.Requirement{Name: provision, Optional: rapid.Bool().Draw(t, "optional")})
					}
				}
				m.OwnSecrets = map[string]schema.OwnSecret{"s": {Path: "/" + module + "/s"}, "t": {Path: "/" + module + "/t"}}
				m.Claims = []schema.Claim{{Role: rapid.SampledFrom([]string{"x", "y", "z"}).Draw(t, "claim")}}
				m.Resources = []schema.Resource{
					newContainer("run", map[string]string{"A": "${node.address}"}),
					{ID: "dir", Type: schema.TypeDirectory, Path: rapid.SampledFrom([]string{"/one", "/two", "/three"}).Draw(t, "path")},
				}
			})
		}
		for _, n := range nodes {
			if rapid.Bool().Draw(t, "assigned") {
				in.Mesh.Assignments = append(in.Mesh.Assignments, Assignment{Module: module, Node: n.Name})
			}
		}
		for _, name := range []string{"s", "t"} {
			if rapid.IntRange(0, 4).Draw(t, "made") > 0 {
				in.Secrets = append(in.Secrets, Secret{Module: module, Name: name, Sealed: newSealed(module + name)})
			}
		}
	}
	return in
}

func TestHashIsIndependentOfInputOrder(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		in := drawRandomInput(t)
		want, err := Compose(in)
		if err != nil {
			t.Fatal(err)
		}
		source := rand.New(rand.NewSource(rapid.Int64().Draw(t, "seed")))
		shuffled := in
		shuffled.Mesh.Assignments = slices.Clone(in.Mesh.Assignments)
		shuffled.Mesh.Nodes = slices.Clone(in.Mesh.Nodes)
		shuffled.Secrets = slices.Clone(in.Secrets)
		source.Shuffle(len(shuffled.Mesh.Assignments), func(i, j int) {
			a := shuffled.Mesh.Assignments
			a[i], a[j] = a[j], a[i]
		})
		source.Shuffle(len(shuffled.Mesh.Nodes), func(i, j int) {
			a := shuffled.Mesh.Nodes
			a[i], a[j] = a[j], a[i]
		})
		source.Shuffle(len(shuffled.Secrets), func(i, j int) { a := shuffled.Secrets; a[i], a[j] = a[j], a[i] })
		shuffled.Mesh.Manifests = map[string]Manifest{}
		for name, m := range in.Mesh.Manifests {
			m.Document.Resources = slices.Clone(m.Document.Resources)
			slices.Reverse(m.Document.Resources)
			shuffled.Mesh.Manifests[name] = m
		}
		got, err := Compose(shuffled)
		if err != nil {
			t.Fatal(err)
		}
		if got.Declaration.Hash != want.Declaration.Hash {
			t.Fatalf("shuffling changed the hash from %s to %s", want.Declaration.Hash, got.Declaration.Hash)
		}
		if blockedReasons(got.Blocked) != blockedReasons(want.Blocked) {
			t.Fatalf("shuffling changed blocked from %v to %v", want.Blocked, got.Blocked)
		}
	})
}

func TestHashIsStableAfterPush(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		in := drawRandomInput(t)
		first, err := Compose(in)
		if err != nil {
			t.Fatal(err)
		}
		pushed := first.Declaration
		pushed.Epoch, pushed.Generation, pushed.Signature = 1, 7, []byte("s")
		in.Previous = &pushed
		second, err := Compose(in)
		if err != nil {
			t.Fatal(err)
		}
		if second.Declaration.Hash != first.Declaration.Hash {
			t.Fatalf("push changed the hash from %s to %s: %v", first.Declaration.Hash, second.Declaration.Hash, Diff(&pushed, &second.Declaration))
		}
	})
}

// Module web requires "sql". The newest version of db provides it, but db is pinned to an older version that
// does not. Dependency resolution must block web rather than override the pin.
func TestPinnedModuleIsNotReplacedByDependency(t *testing.T) {
	t.Parallel()
	old := newManifest("db", nil)
	in := newInput([]Node{newNode("n1")}, []Assignment{{Module: "db", Node: "n1", Pinned: &old}, {Module: "web", Node: "n1"}},
		newManifest("db", func(m *schema.Manifest) { m.Provides = []schema.Provision{{Name: "sql", Scope: "node"}} }),
		newManifest("web", func(m *schema.Manifest) { m.Requires = []schema.Requirement{{Name: "sql"}} }))
	out := mustCompose(t, in)
	if got := blockedReasons(out.Blocked); got != "web:"+Unresolved {
		t.Errorf("blocked = %q, want web:Unresolved", got)
	}
	if added := out.Resolution.Brought(); len(added) > 0 {
		t.Errorf("added dependencies = %v, want none", added)
	}
}
