package secrets_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha512"
	"encoding/hex"
	"encoding/json"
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

// rejoin replaces the node's keys, as if a new machine had taken its place.
func (m *controller) rejoin(n *fakeHost) {
	m.t.Helper()
	fresh := m.Machine(n.Name)
	n.Sealing, n.Keys = fresh.Sealing, fresh.Keys
	m.Transact(func(tx pgx.Tx) error { return inventory.Rejoin(m.t.Context(), m.Host.Context(), tx, n.Keys) })
	n.Sequence = 0
	n.Report(func(*schema.Report) {})
	n.AwaitKnown()
}

func TestOwnSecretIsGeneratedPerNode(t *testing.T) {
	m := newController(t)
	values := map[string]bool{}
	m.RecordBuilds(newManifest("db", "1", withSecret("superuser", false)))
	for _, name := range []string{"n1", "n2", "n3"} {
		n := m.AddNode(name)
		n.ConsumeDeclarations()
		m.Assign("db", name)
		m.PlanAndPush(name)
		declaration := n.NextDeclaration()
		value := n.UnsealFile(declaration, "db/secret.superuser")
		if len(value) != 43 || findResource(t, declaration, "db/secret.superuser").Path != "/etc/db/superuser" {
			t.Errorf("secret has %d bytes, want 43 at /etc/db/superuser", len(value))
		}
		values[string(value)] = true
		m.ExpectNotInDatabase(value)
	}
	if len(values) != 3 {
		t.Errorf("distinct secrets = %d, want 3", len(values))
	}
}

func TestOwnSecretIsStable(t *testing.T) {
	m := newController(t)
	n := m.AddNode("n1")
	n.ConsumeDeclarations()
	m.RecordBuilds(newManifest("db", "1", withSecret("superuser", false)))
	m.Assign("db", "n1")
	m.PlanAndPush("n1")
	declaration := n.NextDeclaration()
	value := n.UnsealFile(declaration, "db/secret.superuser")
	expectUnchanged := func(after string) {
		t.Helper()
		n.ReportApplied(declaration)
		m.PlanAndPush("n1")
		if declaration = n.WaitForDeclarationAfter(declaration); !bytes.Equal(n.UnsealFile(declaration, "db/secret.superuser"), value) {
			t.Errorf("secret changed after %s", after)
		}
	}
	m.RecordBuilds(newManifest("db", "2", withSecret("superuser", false)))
	expectUnchanged("a new manifest")
	m.RecordBuilds(newManifest("web", "1", nil))
	m.Assign("web", "n1")
	expectUnchanged("an ordinary push")
	m.Stop()
	m.Start()
	m.RecordBuilds(newManifest("db", "3", withSecret("superuser", false)))
	expectUnchanged("a restart of the controller")
	mustCall(m, api.AssignmentRemove, api.UnassignIn{Module: "db", Node: "n1"})
	n.ReportApplied(declaration)
	m.PlanAndPush("n1")
	declaration = n.WaitForDeclarationAfter(declaration)
	m.Assign("db", "n1")
	expectUnchanged("unassigning and reassigning the module")
}

func TestOwnSecretsAreNotShared(t *testing.T) {
	m := newController(t)
	n := m.AddNode("n1")
	n.ConsumeDeclarations()
	m.RecordBuilds(provider, consumerManifest("shop"), newManifest("alone", "1", withSecret("key", false)))
	for _, module := range []string{"postgres", "shop", "alone"} {
		m.Assign(module, "n1")
	}
	m.PlanAndPush("n1")
	declaration := n.NextDeclaration()
	var credential schema.Credential
	if err := json.Unmarshal(n.UnsealFile(declaration, "shop/credential.postgresql"), &credential); err != nil {
		t.Fatal(err)
	}
	own := []string{string(n.UnsealFile(declaration, "postgres/secret.superuser")), string(n.UnsealFile(declaration, "alone/secret.key"))}
	if own[0] == own[1] || slices.Contains(own, credential.Password) {
		t.Error("a module's own secret equals another secret or credential")
	}
}

func TestControllerCannotUnsealOwnSecret(t *testing.T) {
	m := newController(t)
	n := m.AddNode("n1")
	n.ConsumeDeclarations()
	m.RecordBuilds(newManifest("db", "1", withSecret("superuser", false)))
	m.Assign("db", "n1")
	m.PlanAndPush("n1")
	declaration := n.NextDeclaration()
	sealed := *findResource(t, declaration, "db/secret.superuser").Sealed
	if len(n.UnsealFile(declaration, "db/secret.superuser")) == 0 {
		t.Fatal("the unsealed secret is empty")
	}
	// Collect every value in the configuration and database that could be an X25519 key.
	var keys [][]byte
	for _, key := range []ed25519.PrivateKey{m.Config.DeclarationKey, m.Config.RegistryKey} {
		scalar := sha512.Sum512(key.Seed())
		keys = append(keys, key.Seed(), scalar[:32])
	}
	for _, column := range regexp.MustCompile(`\\x([0-9a-f]{64})'`).FindAllStringSubmatch(m.DumpDatabase(), -1) {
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
	m.ExpectNotInDatabase(n.Sealing)
}

func TestSecretListShowsOriginButNoValue(t *testing.T) {
	m := newController(t)
	m.AddNode("n1")
	m.RecordBuilds(newManifest("shop", "1", func(m *schema.Manifest) { withSecret("licence", true)(m); withSecret("salt", false)(m) }))
	m.Assign("shop", "n1")
	expectAPIError(m, api.SecretGive, api.SecretGiveIn{Module: "shop", Name: "salt", Node: "n1", Value: []byte("x")}, api.CodeConflict, "salt")
	expectAPIError(m, api.SecretGive, api.SecretGiveIn{Module: "shop", Name: "other", Node: "n1", Value: []byte("x")}, api.CodeNotFound, "other")
	mustCall(m, api.SecretGive, api.SecretGiveIn{Module: "shop", Name: "licence", Node: "n1", Value: []byte("canary-value")})
	m.PlanNode("n1")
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
	m := newController(t)
	n := m.AddNode("n1")
	n.ConsumeDeclarations()
	m.RecordBuilds(newManifest("builder", "1", withSecret("broker", true)), newManifest("web", "1", nil))
	m.Assign("builder", "n1")
	m.Assign("web", "n1")
	pushed := m.PlanAndPush("n1")
	if len(pushed.Blocked) != 1 || pushed.Blocked[0].Reason != "SecretNotGiven" || !strings.Contains(pushed.Blocked[0].Message, `"broker"`) ||
		pushed.Blocked[0].Remedy != "mesh builder issue --node n1" {
		t.Fatalf("blocked = %+v, want SecretNotGiven for the broker secret", pushed.Blocked)
	}
	if d := n.NextDeclaration(); hasResource(d, "builder/run") || !hasResource(d, "web/run") {
		t.Error("declaration must include web and omit the builder")
	}
}

func TestBuilderIssueSealsScopedAccount(t *testing.T) {
	testenv.UseRabbitMQ(t)
	m := newController(t)
	n := m.AddNode("n1")
	other := m.AddNode("n2")
	n.ConsumeDeclarations()
	m.RecordBuilds(newManifest("builder", "1", func(m *schema.Manifest) {
		withSecret("broker", true)(m)
		m.Requires = []schema.Requirement{{Name: "artifact-store"}}
		m.Secrets = map[string]string{"artifact-store": "/etc/builder/store.json"}
	}))
	m.Assign("builder", "n1")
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
	m.PlanAndPush("n1")
	d := n.NextDeclaration()
	var credential, store schema.Credential
	for id, into := range map[string]*schema.Credential{"builder/secret.broker": &credential, "builder/credential.artifact-store": &store} {
		if err := json.Unmarshal(n.UnsealFile(d, id), into); err != nil {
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
	m.ExpectNotInDatabase([]byte(password))
	m.ExpectNotInDatabase([]byte(store.Password))
	conn := bus.Dial(t.Context(), bus.Config{URL: credential.URL, Fingerprints: []string{credential.Fingerprint}, Name: "builder"})
	defer conn.Close()
	if err := conn.WaitReady(t.Context()); err != nil {
		t.Errorf("the issued credential does not connect: %v", err)
	}
}

func TestCredentialIsPerConsumer(t *testing.T) {
	m := newController(t)
	db := m.AddNode("n1")
	n := m.AddNode("n2")
	db.ConsumeDeclarations()
	n.ConsumeDeclarations()
	m.RecordBuilds(provider, consumerManifest("shop"), consumerManifest("blog"))
	m.Assign("postgres", "n1")
	m.Assign("shop", "n2")
	m.Assign("blog", "n2")
	m.PlanAndPush("n2")
	declaration := n.NextDeclaration()
	credentials := map[string]schema.Credential{}
	for _, module := range []string{"shop", "blog"} {
		var c schema.Credential
		if err := json.Unmarshal(n.UnsealFile(declaration, module+"/credential.postgresql"), &c); err != nil {
			t.Fatal(err)
		}
		if c.Host != "10.0.0.1" || c.Port != 5432 {
			t.Errorf("provider address for %s = %s:%d, want 10.0.0.1:5432", module, c.Host, c.Port)
		}
		credentials[module] = c
		m.ExpectNotInDatabase([]byte(c.Password))
	}
	if credentials["shop"].Password == credentials["blog"].Password || credentials["shop"].User == credentials["blog"].User {
		t.Error("two consumers share a credential")
	}
	m.PlanAndPush("n1")
	provider := db.NextDeclaration()
	for module, c := range credentials {
		id := "postgres/grant.postgresql." + module + ".n2"
		var grant schema.Grant
		if err := json.Unmarshal(db.UnsealFile(provider, id), &grant); err != nil {
			t.Fatal(err)
		}
		if grant.Password != c.Password || grant.User != c.User || grant.Consumer != module || grant.Node != "n2" || grant.Provision != "postgresql" {
			t.Errorf("grant = %+v, want it to match the consumer's credential", grant)
		}
		if path := findResource(t, provider, id).Path; path != "/var/lib/mesh/postgres/grants/"+module+".n2.json" {
			t.Errorf("grant path = %s, want MODULE.n2.json in the grants directory", path)
		}
	}
	db.ReportApplied(provider)
	mustCall(m, api.AssignmentRemove, api.UnassignIn{Module: "blog", Node: "n2"})
	m.PlanAndPush("n2")
	after := n.NextDeclaration()
	if hasResource(after, "blog/credential.postgresql") ||
		!bytes.Equal(n.UnsealFile(after, "shop/credential.postgresql"), n.UnsealFile(declaration, "shop/credential.postgresql")) {
		t.Error("unassigning blog must remove its credential and keep shop's")
	}
	withdrawn := slices.ContainsFunc(m.PlanNode("n1").Changes, func(c api.Change) bool {
		return c.Resource == "postgres/grant.postgresql.blog.n2" && c.Action == "remove"
	})
	if !withdrawn {
		t.Error("the provider's plan does not remove blog's grant")
	}
	mustCall(m, api.AssignmentRemove, api.UnassignIn{Module: "shop", Node: "n2"})
	m.PlanNode("n2")
	if left := slices.DeleteFunc(mustCall(m, api.SecretList, api.None{}).Secrets, func(s api.SecretInfo) bool { return s.Node != "n2" }); len(left) > 0 {
		t.Errorf("secrets on n2 after unassigning all consumers = %+v, want none", left)
	}
}

func TestForgetNodeRemovesItsGrants(t *testing.T) {
	m := newController(t)
	db := m.AddNode("n1")
	db.ConsumeDeclarations()
	m.AddNode("n2")
	m.RecordBuilds(provider, consumerManifest("shop"))
	m.Assign("postgres", "n1")
	m.Assign("shop", "n2")
	m.PlanAndPush("n2")
	m.PlanAndPush("n1")
	declaration := db.NextDeclaration()
	db.ReportApplied(declaration)
	if !hasResource(declaration, "postgres/grant.postgresql.shop.n2") {
		t.Fatal("the provider has no grant for shop")
	}
	mustCall(m, api.NodeForget, api.NodeRef{Node: "n2"})
	m.PlanAndPush("n1")
	if hasResource(db.WaitForDeclarationAfter(declaration), "postgres/grant.postgresql.shop.n2") {
		t.Error("the provider still has the forgotten node's grant")
	}
}
