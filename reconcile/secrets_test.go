package reconcile_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha512"
	"encoding/hex"
	"encoding/json"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

func withSecret(name string, given bool) func(*schema.Manifest) {
	return func(m *schema.Manifest) {
		if m.OwnSecrets == nil {
			m.OwnSecrets = map[string]schema.OwnSecret{}
		}
		m.OwnSecrets[name] = schema.OwnSecret{Path: "/etc/" + m.Module + "/" + name, Given: given}
	}
}

// provider is a database module that has a superuser secret and creates accounts for consumers.
var provider = newManifest("postgres", "1", func(m *schema.Manifest) {
	withSecret("superuser", false)(m)
	m.Provides = []schema.Provision{{Name: "postgresql", Scope: "mesh", Port: 5432, Grants: "/var/lib/mesh/postgres/grants"}}
})

func consumerManifest(module string) schema.Manifest {
	return newManifest(module, "1", func(m *schema.Manifest) {
		m.Requires = []schema.Requirement{{Name: "postgresql"}}
		m.Secrets = map[string]string{"postgresql": "/etc/" + m.Module + "/db.json"}
	})
}

// rejoin replaces the node's keys, as if a new machine had taken its place.
func (n *fakeHost) rejoin() {
	n.m.t.Helper()
	fresh := n.m.Machine(n.Name)
	n.Sealing, n.Keys = fresh.Sealing, fresh.Keys
	n.m.Transact(func(tx pgx.Tx) error { return inventory.Rejoin(n.m.t.Context(), n.m.Host.Context(), tx, n.Keys) })
	n.Sequence = 0
	n.Report(func(*schema.Report) {})
	n.AwaitKnown()
}

// dumpDatabase returns the output of pg_dump.
func (m *mesh) dumpDatabase() string {
	m.t.Helper()
	out, err := exec.Command("pg_dump", "--inserts", "--no-owner", m.Config.Database).CombinedOutput()
	if err != nil {
		m.t.Fatalf("pg_dump: %v: %s", err, out)
	}
	return string(out)
}

// expectNotInDatabase checks that value does not appear in the database in any encoding.
func (m *mesh) expectNotInDatabase(value []byte) {
	m.t.Helper()
	if form := testenv.FindSecret(m.dumpDatabase(), string(value)); form != "" {
		m.t.Errorf("the database contains %.20q… (%s)", value, form)
	}
}

func TestOwnSecretIsGeneratedPerNode(t *testing.T) {
	m := newMesh(t)
	values := map[string]bool{}
	m.recordBuilds(newManifest("db", "1", withSecret("superuser", false)))
	for _, name := range []string{"n1", "n2", "n3"} {
		n := m.addNode(name)
		n.consumeDeclarations()
		m.assign("db", name)
		m.planAndPush(name)
		declaration := n.nextDeclaration()
		value := n.unsealFile(declaration, "db/secret.superuser")
		if len(value) != 43 || findResource(t, declaration, "db/secret.superuser").Path != "/etc/db/superuser" {
			t.Errorf("secret has %d bytes, want 43 at /etc/db/superuser", len(value))
		}
		values[string(value)] = true
		m.expectNotInDatabase(value)
	}
	if len(values) != 3 {
		t.Errorf("distinct secrets = %d, want 3", len(values))
	}
}

func TestOwnSecretIsStable(t *testing.T) {
	m := newMesh(t)
	n := m.addNode("n1")
	n.consumeDeclarations()
	m.recordBuilds(newManifest("db", "1", withSecret("superuser", false)))
	m.assign("db", "n1")
	m.planAndPush("n1")
	declaration := n.nextDeclaration()
	value := n.unsealFile(declaration, "db/secret.superuser")
	expectUnchanged := func(after string) {
		t.Helper()
		n.reportApplied(declaration)
		m.planAndPush("n1")
		if declaration = n.waitForDeclarationAfter(declaration); !bytes.Equal(n.unsealFile(declaration, "db/secret.superuser"), value) {
			t.Errorf("secret changed after %s", after)
		}
	}
	m.recordBuilds(newManifest("db", "2", withSecret("superuser", false)))
	expectUnchanged("a new manifest")
	m.recordBuilds(newManifest("web", "1", nil))
	m.assign("web", "n1")
	expectUnchanged("an ordinary push")
	m.Stop()
	m.Start()
	m.recordBuilds(newManifest("db", "3", withSecret("superuser", false)))
	expectUnchanged("a restart of the controller")
	mustCall(m, api.AssignmentRemove, api.UnassignIn{Module: "db", Node: "n1"})
	n.reportApplied(declaration)
	m.planAndPush("n1")
	declaration = n.waitForDeclarationAfter(declaration)
	m.assign("db", "n1")
	expectUnchanged("unassigning and reassigning the module")
}

func TestOwnSecretsAreNotShared(t *testing.T) {
	m := newMesh(t)
	n := m.addNode("n1")
	n.consumeDeclarations()
	m.recordBuilds(provider, consumerManifest("shop"), newManifest("alone", "1", withSecret("key", false)))
	for _, module := range []string{"postgres", "shop", "alone"} {
		m.assign(module, "n1")
	}
	m.planAndPush("n1")
	declaration := n.nextDeclaration()
	var credential schema.Credential
	if err := json.Unmarshal(n.unsealFile(declaration, "shop/credential.postgresql"), &credential); err != nil {
		t.Fatal(err)
	}
	own := []string{string(n.unsealFile(declaration, "postgres/secret.superuser")), string(n.unsealFile(declaration, "alone/secret.key"))}
	if own[0] == own[1] || slices.Contains(own, credential.Password) {
		t.Error("a module's own secret equals another secret or credential")
	}
}

func TestControllerCannotUnsealOwnSecret(t *testing.T) {
	m := newMesh(t)
	n := m.addNode("n1")
	n.consumeDeclarations()
	m.recordBuilds(newManifest("db", "1", withSecret("superuser", false)))
	m.assign("db", "n1")
	m.planAndPush("n1")
	declaration := n.nextDeclaration()
	sealed := *findResource(t, declaration, "db/secret.superuser").Sealed
	if len(n.unsealFile(declaration, "db/secret.superuser")) == 0 {
		t.Fatal("the unsealed secret is empty")
	}
	// Collect every value in the configuration and database that could be an X25519 key.
	var keys [][]byte
	for _, key := range []ed25519.PrivateKey{m.Config.DeclarationKey, m.Config.RegistryKey} {
		scalar := sha512.Sum512(key.Seed())
		keys = append(keys, key.Seed(), scalar[:32])
	}
	for _, column := range regexp.MustCompile(`\\x([0-9a-f]{64})'`).FindAllStringSubmatch(m.dumpDatabase(), -1) {
		key, err := hex.DecodeString(column[1])
		if err != nil {
			t.Fatal(err)
		}
		keys = append(keys, key)
	}
	if len(keys) < 6 {
		t.Fatalf("found %d candidate keys, want at least 6", len(keys))
	}
	for _, key := range keys {
		if _, err := pki.Open(key, sealed); err == nil {
			t.Error("a key available to the controller unsealed the secret")
		}
	}
	m.expectNotInDatabase(n.Sealing)
}

func TestSecretListShowsOriginButNoValue(t *testing.T) {
	m := newMesh(t)
	m.addNode("n1")
	m.recordBuilds(newManifest("shop", "1", func(m *schema.Manifest) { withSecret("licence", true)(m); withSecret("salt", false)(m) }))
	m.assign("shop", "n1")
	expectAPIError(m, api.SecretGive, api.SecretGiveIn{Module: "shop", Name: "salt", Node: "n1", Value: []byte("x")}, api.CodeConflict, "salt")
	expectAPIError(m, api.SecretGive, api.SecretGiveIn{Module: "shop", Name: "other", Node: "n1", Value: []byte("x")}, api.CodeNotFound, "other")
	mustCall(m, api.SecretGive, api.SecretGiveIn{Module: "shop", Name: "licence", Node: "n1", Value: []byte("canary-value")})
	m.planNode("n1")
	out := mustCall(m, api.SecretList, api.None{})
	origins := map[string]string{}
	for _, secret := range out.Secrets {
		origins[secret.Name] = secret.Origin
	}
	if origins["licence"] != "given" || origins["salt"] != "generated" || len(origins) != 2 {
		t.Errorf("origins = %v, want licence given and salt generated", origins)
	}
	if text, _ := json.Marshal(out); strings.Contains(string(text), "canary") {
		t.Errorf("the listing shows a value: %s", text)
	}
}

func TestBuilderIsBlockedUntilIssued(t *testing.T) {
	m := newMesh(t)
	n := m.addNode("n1")
	n.consumeDeclarations()
	m.recordBuilds(newManifest("builder", "1", withSecret("broker", true)), newManifest("web", "1", nil))
	m.assign("builder", "n1")
	m.assign("web", "n1")
	pushed := m.planAndPush("n1")
	if len(pushed.Blocked) != 1 || pushed.Blocked[0].Reason != "SecretNotGiven" || !strings.Contains(pushed.Blocked[0].Message, `"broker"`) ||
		pushed.Blocked[0].Remedy != "mesh builder issue --node n1" {
		t.Fatalf("blocked = %+v, want SecretNotGiven for the broker secret", pushed.Blocked)
	}
	if d := n.nextDeclaration(); hasResource(d, "builder/run") || !hasResource(d, "web/run") {
		t.Error("declaration must include web and omit the builder")
	}
}

func TestBuilderIssueSealsScopedAccount(t *testing.T) {
	testenv.UseRabbitMQ(t)
	m := newMesh(t)
	n, other := m.addNode("n1"), m.addNode("n2")
	n.consumeDeclarations()
	m.recordBuilds(newManifest("builder", "1", func(m *schema.Manifest) {
		withSecret("broker", true)(m)
		m.Requires = []schema.Requirement{{Name: "artifact-store"}}
		m.Secrets = map[string]string{"artifact-store": "/etc/builder/store.json"}
	}))
	m.assign("builder", "n1")
	out := mustCall(m, api.BuilderIssue, api.NodeRef{Node: "n1"})
	if text, _ := json.Marshal(out); string(text) != `{"node":"n1","account":"builder.n1"}` {
		t.Errorf("response = %s, want only the node and account", text)
	}
	info, err := m.Config.Admin.Account(t.Context(), "builder.n1")
	if err != nil {
		t.Fatal(err)
	}
	want := bus.BuilderAccount("n1", "-")
	if info.Configure != want.Configure || info.Read != want.Read || info.Write != want.Write || len(info.Topics) != len(want.Topics) {
		t.Errorf("account %+v, want %+v", info, want)
	}
	m.planAndPush("n1")
	d := n.nextDeclaration()
	var credential, store schema.Credential
	for id, into := range map[string]*schema.Credential{"builder/secret.broker": &credential, "builder/credential.artifact-store": &store} {
		if err := json.Unmarshal(n.unsealFile(d, id), into); err != nil {
			t.Fatal(err)
		}
		if _, err := pki.Open(other.Sealing, *findResource(t, d, id).Sealed); err == nil {
			t.Errorf("another node could unseal %s", id)
		}
	}
	if !strings.HasPrefix(credential.URL, "amqps://builder.n1:") || credential.Fingerprint != m.Broker.Fingerprint {
		t.Errorf("broker URL = %s, fingerprint = %s; want builder.n1 at the test broker", credential.URL, credential.Fingerprint)
	}
	if store.URL != "https://10.0.0.1:99999" || store.Password == "" || store.Fingerprint != "sha256:aa" || store.CA == "" {
		t.Errorf("registry credential = %+v, want the active registry with a token and CA", store)
	}
	moved := *findResource(t, d, "builder/secret.broker").Sealed
	moved.Info = strings.Replace(moved.Info, "secret.broker", "secret.other", 1)
	if _, err := pki.Open(n.Sealing, moved); err == nil {
		t.Error("the value could be unsealed with another field's info")
	}
	password := strings.TrimSuffix(strings.SplitN(strings.TrimPrefix(credential.URL, "amqps://builder.n1:"), "@", 2)[0], "/")
	m.expectNotInDatabase([]byte(password))
	m.expectNotInDatabase([]byte(store.Password))
	conn := bus.Dial(t.Context(), bus.Config{URL: credential.URL, Fingerprints: []string{credential.Fingerprint}, Name: "builder"})
	defer conn.Close()
	if err := conn.WaitReady(t.Context()); err != nil {
		t.Errorf("the issued credential does not connect: %v", err)
	}
}

func TestCredentialIsPerConsumer(t *testing.T) {
	m := newMesh(t)
	db, n := m.addNode("n1"), m.addNode("n2")
	db.consumeDeclarations()
	n.consumeDeclarations()
	m.recordBuilds(provider, consumerManifest("shop"), consumerManifest("blog"))
	m.assign("postgres", "n1")
	m.assign("shop", "n2")
	m.assign("blog", "n2")
	m.planAndPush("n2")
	declaration := n.nextDeclaration()
	credentials := map[string]schema.Credential{}
	for _, module := range []string{"shop", "blog"} {
		var c schema.Credential
		if err := json.Unmarshal(n.unsealFile(declaration, module+"/credential.postgresql"), &c); err != nil {
			t.Fatal(err)
		}
		if c.Host != "10.0.0.1" || c.Port != 5432 {
			t.Errorf("provider address for %s = %s:%d, want 10.0.0.1:5432", module, c.Host, c.Port)
		}
		credentials[module] = c
		m.expectNotInDatabase([]byte(c.Password))
	}
	if credentials["shop"].Password == credentials["blog"].Password || credentials["shop"].User == credentials["blog"].User {
		t.Error("two consumers share a credential")
	}
	m.planAndPush("n1")
	provider := db.nextDeclaration()
	for module, c := range credentials {
		id := "postgres/grant.postgresql." + module + ".n2"
		var grant schema.Grant
		if err := json.Unmarshal(db.unsealFile(provider, id), &grant); err != nil {
			t.Fatal(err)
		}
		if grant.Password != c.Password || grant.User != c.User || grant.Consumer != module || grant.Node != "n2" || grant.Provision != "postgresql" {
			t.Errorf("grant = %+v, want it to match the consumer's credential", grant)
		}
		if path := findResource(t, provider, id).Path; path != "/var/lib/mesh/postgres/grants/"+module+".n2.json" {
			t.Errorf("grant path = %s, want MODULE.n2.json in the grants directory", path)
		}
	}
	db.reportApplied(provider)
	mustCall(m, api.AssignmentRemove, api.UnassignIn{Module: "blog", Node: "n2"})
	m.planAndPush("n2")
	after := n.nextDeclaration()
	if hasResource(after, "blog/credential.postgresql") ||
		!bytes.Equal(n.unsealFile(after, "shop/credential.postgresql"), n.unsealFile(declaration, "shop/credential.postgresql")) {
		t.Error("unassigning blog must remove its credential and keep shop's")
	}
	withdrawn := slices.ContainsFunc(m.planNode("n1").Changes, func(c api.Change) bool {
		return c.Resource == "postgres/grant.postgresql.blog.n2" && c.Action == "remove"
	})
	if !withdrawn {
		t.Error("the provider's plan does not remove blog's grant")
	}
	mustCall(m, api.AssignmentRemove, api.UnassignIn{Module: "shop", Node: "n2"})
	m.planNode("n2")
	if left := slices.DeleteFunc(mustCall(m, api.SecretList, api.None{}).Secrets, func(s api.SecretInfo) bool { return s.Node != "n2" }); len(left) > 0 {
		t.Errorf("secrets on n2 after unassigning all consumers = %+v, want none", left)
	}
}

func TestForgetNodeRemovesItsGrants(t *testing.T) {
	m := newMesh(t)
	db := m.addNode("n1")
	db.consumeDeclarations()
	m.addNode("n2")
	m.recordBuilds(provider, consumerManifest("shop"))
	m.assign("postgres", "n1")
	m.assign("shop", "n2")
	m.planAndPush("n2")
	m.planAndPush("n1")
	declaration := db.nextDeclaration()
	db.reportApplied(declaration)
	if !hasResource(declaration, "postgres/grant.postgresql.shop.n2") {
		t.Fatal("the provider has no grant for shop")
	}
	mustCall(m, api.NodeForget, api.NodeRef{Node: "n2"})
	m.planAndPush("n1")
	if hasResource(db.waitForDeclarationAfter(declaration), "postgres/grant.postgresql.shop.n2") {
		t.Error("the provider still has the forgotten node's grant")
	}
}
