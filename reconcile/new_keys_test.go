package reconcile_test

import (
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/protocol/newkeys"
	"github.com/mesh-control/mesh/internal/test/controllertest"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/nodehealth"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// keyedHost applies its node's last push when the test tells it to, and only if that is signed with the key that it trusts.
type keyedHost struct {
	*fakeHost
	m       *mesh
	trusted ed25519.PublicKey
	applied schema.Declaration

	mu        sync.Mutex
	restarted []string
}

// keyedMesh has shop, postgres and a controller on n1, and worker on n2 with its database on n1.
type keyedMesh struct {
	*mesh
	n1, n2 *keyedHost
}

func newKeyedMesh(t *testing.T) keyedMesh {
	m := keyedMesh{mesh: newMesh(t, controllertest.WithAddress)}
	m.n1, m.n2 = m.addKeyedHost("n1"), m.addKeyedHost("n2")
	controller := newManifest("controller", "1", func(manifest *schema.Manifest) {
		manifest.Settings = map[string]schema.Setting{"credentials-changed": {Type: "string", Default: json.RawMessage(`""`)}}
		manifest.Resources[0].Env = map[string]string{"CREDENTIALS_CHANGED": "${credentials-changed}"}
	})
	postgres := sharingProvider
	postgres.OwnSecrets = provider.OwnSecrets
	m.RecordBuilds(postgres, controller, shopManifest("1"), consumerManifest("worker"), newManifest("notes", "1", withSecret("key", false)))
	for _, module := range []string{"controller", "postgres", "shop", "notes"} {
		m.Assign(module, "n1")
	}
	m.Assign("worker", "n2")
	mustCall(m.mesh, api.ConfigChange, api.ConfigChangeIn{Module: "shop", Set: map[string]string{"TOKEN": "unchanged"}})
	m.pushAndApply("n1", "n2")
	return m
}

func shopManifest(version string) schema.Manifest {
	return newManifest("shop", version, func(manifest *schema.Manifest) {
		manifest.Requires, manifest.Secrets = consumerManifest("shop").Requires, consumerManifest("shop").Secrets
		manifest.OwnSecrets = map[string]schema.OwnSecret{"key": {Path: "/etc/shop/key"}, "session": {Path: "/etc/shop/session", Shared: true}}
	})
}

func (m keyedMesh) addKeyedHost(name string) *keyedHost {
	return &keyedHost{fakeHost: m.AddNode(name), m: m.mesh, trusted: m.publicKey()}
}

func (m keyedMesh) publicKey() ed25519.PublicKey {
	return m.Config.DeclarationKey.Public().(ed25519.PublicKey)
}

func (m keyedMesh) pushAndApply(names ...string) {
	m.t.Helper()
	plans := map[string]string{}
	for _, node := range mustCall(m.mesh, api.DeliveryPlan, api.PlanIn{Nodes: names}).Nodes {
		plans[node.Node] = node.Hash
	}
	mustCall(m.mesh, api.DeliveryPush, api.PushIn{Plans: plans})
	m.applyUntil("the push has ended", func() bool { return len(m.status().Busy) == 0 && m.n1.isCurrent() && m.n2.isCurrent() }, m.n1, m.n2)
}

func (m keyedMesh) status() api.KeyStatus { return mustCall(m.mesh, api.KeysShow, api.None{}) }

// states returns the nodes that have not completed the replacement, as in "n2 awaits-rejoin".
func (m keyedMesh) states() string {
	var states []string
	for _, node := range m.status().Nodes {
		states = append(states, node.Node+" "+node.State)
	}
	return strings.Join(states, ", ")
}

func (m keyedMesh) applyUntil(description string, done func() bool, hosts ...*keyedHost) {
	m.t.Helper()
	testenv.Eventually(m.t, testenv.Timeout, description, func() bool {
		for _, h := range hosts {
			h.apply()
		}
		return done()
	}, func() string { return fmt.Sprintf("%+v", m.status()) })
}

func (m keyedMesh) awaitStates(want string, hosts ...*keyedHost) {
	m.t.Helper()
	m.applyUntil("the nodes' states are "+want, func() bool { return m.states() == want }, hosts...)
}

func (h *keyedHost) lastPushed() *schema.Declaration {
	d, err := delivery.LastPushed(h.m.t.Context(), h.m.Pool, h.Name)
	if err != nil {
		h.m.t.Fatal(err)
	}
	return d
}

func (h *keyedHost) isCurrent() bool {
	d := h.lastPushed()
	return d != nil && h.m.Node(h.Name).Applied == d.Generation
}

// apply reports again until the controller has stored the report, as a real host does.
func (h *keyedHost) apply() {
	d := h.lastPushed()
	if d == nil || pki.VerifyDeclaration(h.trusted, *d) != nil || h.isCurrent() {
		return
	}
	h.applied = *d
	h.Report(func(r *schema.Report) {
		reconciletest.Applied(r, *d)
	})
}

// reconnect trusts the mesh's present key, and records the restarts from then on.
func (h *keyedHost) reconnect(key ed25519.PublicKey) {
	h.trusted = key
	h.Connect()
	h.Execute(func(order command.Order) command.Answer {
		var in command.RestartIn
		if order.Kind == command.Restart.Name && json.Unmarshal(order.Payload, &in) == nil {
			h.mu.Lock()
			defer h.mu.Unlock()
			h.restarted = append(h.restarted, in.Resources...)
		}
		return command.Answer{ID: order.ID, State: command.StateSucceeded}
	})
}

func (h *keyedHost) wantRestarted(want ...string) {
	h.m.t.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()
	if got := slices.Compact(slices.Sorted(slices.Values(h.restarted))); !slices.Equal(got, want) {
		h.m.t.Errorf("restarted on %s: %q, want %q", h.Name, got, want)
	}
}

func (h *keyedHost) file(id string) string { return string(h.UnsealFile(h.applied, id)) }

// password returns that of a module's login.
func (h *keyedHost) password(module string) string {
	var credential schema.Credential
	if err := json.Unmarshal([]byte(h.file(module+"/credential.postgresql")), &credential); err != nil {
		h.m.t.Fatal(err)
	}
	return credential.Password
}

// grantedPasswords returns the sorted passwords of the logins that the node's providers have.
func (h *keyedHost) grantedPasswords() (passwords []string) {
	for _, r := range h.applied.Resources {
		var grant schema.Grant
		if _, isGrant := schema.ParseGrantID(r.ID); isGrant && json.Unmarshal([]byte(h.file(r.ID)), &grant) == nil {
			passwords = append(passwords, grant.Password)
		}
	}
	slices.Sort(passwords)
	return passwords
}

// trySwitch stops the controller, and does the installer's part. After a refusal, the controller restarts with the old keys.
func (m keyedMesh) trySwitch(backupKey newkeys.BackupKey) error {
	m.t.Helper()
	ctx, fresh, old := m.t.Context(), m.Machine("n1"), m.Config
	m.Stop()
	defer m.Start()
	change := reconcile.KeyChange{Config: old, Node: fresh.Keys}
	change.Config.DeclarationKey, change.Config.RegistryKey = reconciletest.Key(m.t), reconciletest.Key(m.t)
	refusal := change.Switch(ctx, reconcile.OldKeys{Config: old, SealingKey: m.n1.Sealing}, backupKey, func(pgx.Tx) error { return nil })
	if switched, err := change.HasSwitched(ctx, old.Database); err != nil || switched != (refusal == nil) {
		m.t.Fatalf("switched = %t (%v) after the result %v", switched, err, refusal)
	}
	if refusal != nil {
		return refusal
	}
	m.Config, m.n1.Sealing, m.n1.Identity = change.Config, fresh.Sealing, fresh.Identity
	for range 2 { // as after an interruption
		if err := change.ReplaceAccounts(ctx, old.Admin, bus.ControllerAccount("new"), bus.NodeAccount("n1", "new")); err != nil {
			m.t.Fatal(err)
		}
		if out, err := change.Redeclare(ctx, reconcile.Servers{Registry: inventory.Registry{Node: "gone"}}); err != nil || len(out.Blocked) > 0 {
			m.t.Fatalf("redeclare: %v, blocked: %+v", err, out.Blocked)
		}
	}
	return nil
}

func (m keyedMesh) replaceKeys() {
	m.t.Helper()
	if err := m.trySwitch(newkeys.BackupKey{}); err != nil {
		m.t.Fatal(err)
	}
	m.n1.reconnect(m.publicKey())
}

// rejoinN2 uses the machine's own keys.
func (m keyedMesh) rejoinN2() {
	m.t.Helper()
	token := m.InviteNode(api.NodeInviteIn{Node: "n2", Rejoin: true})
	keys := m.n2.Keys
	request := api.NodeJoinIn{Node: "n2", Nonce: token.Nonce, Address: keys.Address, Identity: keys.Identity, SealingKey: keys.SealingKey}
	if err := request.Sign(m.n2.Identity); err != nil {
		m.t.Fatal(err)
	}
	m.n2.reconnect(mustCall(m.mesh, api.NodeJoin, request).DeclarationKey)
}

func TestNewKeysReplaceLoginsAndKeepSecretsAndVersions(t *testing.T) {
	testenv.UseRabbitMQ(t)
	m := newKeyedMesh(t)
	if got := m.status().Restarts; !slices.Equal(got, []string{"shop", "worker"}) {
		t.Errorf("predicted restarts = %q, want shop and worker", got)
	}
	before, leaked := m.n1.applied, m.n1.grantedPasswords()
	kept := map[string]string{}
	for _, id := range []string{"shop/secret.key", "shop/secret.session", "notes/secret.key"} {
		kept[id] = m.n1.file(id)
	}
	superuser := m.n1.file("postgres/secret.superuser")
	m.RecordBuilds(shopManifest("undeployed"))

	m.replaceKeys()
	m.awaitStates("n2 awaits-rejoin", m.n1, m.n2)
	for id, want := range kept {
		if got := m.n1.file(id); got != want {
			t.Errorf("%s = %q, want %q as before", id, got, want)
		}
	}
	if m.n1.file("postgres/secret.superuser") == superuser {
		t.Error("the password of PostgreSQL's superuser was kept")
	}
	if got := mustCall(m.mesh, api.ConfigGet, api.ConfigGetIn{Module: "shop", Name: "TOKEN"}).Value; got != "unchanged" {
		t.Errorf("the config value = %q, want unchanged", got)
	}
	if !maps.Equal(m.n1.applied.Modules, before.Modules) {
		t.Errorf("modules = %v, want the deployed versions %v", m.n1.applied.Modules, before.Modules)
	}
	granted := m.n1.grantedPasswords()
	if len(granted) != 2 || slices.ContainsFunc(granted, func(password string) bool { return slices.Contains(leaked, password) }) {
		t.Errorf("while n2 is unreachable, the provider has the passwords %q; want two, and none of %q", granted, leaked)
	}
	m.n1.wantRestarted() // shop is recreated for its config, and the secret of notes has the same value
	if _, err := m.Config.Admin.Account(t.Context(), bus.NodeName("n2")); !errors.Is(err, bus.ErrNotFound) {
		t.Errorf("looking up the broker account of n2: %v, want it to be missing", err)
	}

	m.rejoinN2()
	m.awaitStates("", m.n1, m.n2)
	want := slices.Sorted(slices.Values([]string{m.n1.password("shop"), m.n2.password("worker")}))
	if got := m.n1.grantedPasswords(); !slices.Equal(got, want) {
		t.Errorf("the provider has the passwords %q, want those of its consumers, %q", got, want)
	}
	m.n2.wantRestarted("worker/run")
	for _, change := range append(m.PlanNode("n1").Changes, m.PlanNode("n2").Changes...) {
		if change.Resource != "shop/run" {
			t.Errorf("a push would also change %s, want only the undeployed build", change.Resource)
		}
	}
}

func TestNewKeysWaitForAProviderOnANodeThatHasNotRejoined(t *testing.T) {
	m := newKeyedMesh(t)
	cache := newManifest("cache", "1", func(manifest *schema.Manifest) {
		manifest.Provides = []schema.Provision{{Name: "cache", Scope: "mesh", Port: 6379, Grants: "/var/lib/mesh/cache/grants"}}
	})
	m.RecordBuilds(cache, newManifest("blog", "1", func(manifest *schema.Manifest) {
		manifest.Requires, manifest.Secrets = []schema.Requirement{{Name: "cache"}}, map[string]string{"cache": "/etc/blog/cache.json"}
	}))
	m.Assign("cache", "n2")
	m.Assign("blog", "n1")
	m.pushAndApply("n1", "n2")
	const login = "blog/credential.cache"
	working := *findResource(t, m.n1.applied, login).Sealed

	m.replaceKeys()
	m.awaitStates("n1 waiting, n2 awaits-rejoin", m.n1)
	if got := findResource(t, m.n1.applied, login).Sealed; got.Info != working.Info {
		t.Errorf("blog has the login %q, which its provider lacks; want %q", got.Info, working.Info)
	}
	if message := m.status().Nodes[0].Message; !strings.Contains(message, "blog uses cache, and node n2 has not rejoined") {
		t.Errorf("message = %q, want the cause", message)
	}

	m.rejoinN2()
	m.awaitStates("", m.n1, m.n2)
	if granted := m.n2.grantedPasswords(); len(granted) != 1 || !strings.Contains(m.n1.file(login), granted[0]) {
		t.Errorf("the provider has the passwords %q, want only that of %s", granted, m.n1.file(login))
	}
}

func TestNewKeysKeepUpdatingANodeThatTheSwitchHasSilenced(t *testing.T) {
	m := newKeyedMesh(t)
	m.Transact(func(tx pgx.Tx) error {
		_, err := tx.Exec(t.Context(), `UPDATE mesh.node_health SET heard = mesh.mesh_now() - interval '1 minute'`)
		return err
	})
	if err := m.trySwitch(newkeys.BackupKey{}); err != nil {
		t.Fatal(err)
	}
	waitUntil(t, "the update of n1 has started", func() (started bool) {
		err := m.Pool.QueryRow(t.Context(), `SELECT progress ? 'started' FROM mesh.key_updates WHERE node = 'n1'`).Scan(&started)
		if err != nil {
			t.Fatal(err)
		}
		return started
	})
	if got, want := m.states(), "n1 updating, n2 awaits-rejoin"; got != want {
		t.Errorf("states = %q, want %q", got, want)
	}
}

func TestNewKeysStatusNamesModulesOnlyToAdministrators(t *testing.T) {
	m := newKeyedMesh(t)
	m.replaceKeys()
	token := mustCall(m.mesh, api.OperatorAdd, api.OperatorAddIn{Name: "ada", Grants: []api.Grant{{Role: "viewer"}}}).Token
	request := httptest.NewRequestWithContext(t.Context(), http.MethodPost, api.KeysShow.Path(), strings.NewReader("{}"))
	request.Header.Set("Authorization", "Bearer "+token)
	response := httptest.NewRecorder()
	m.Handler().ServeHTTP(response, request)
	if body := response.Body.String(); response.Code != http.StatusOK || !strings.Contains(body, api.KeysUpdating) || strings.Contains(body, "shop") {
		t.Errorf("a viewer got %d %s, want the nodes' states and no module", response.Code, body)
	}
}

func TestNewKeysEndWhatTheOldOnesAllowed(t *testing.T) {
	m := newKeyedMesh(t)
	token := mustCall(m.mesh, api.OperatorAdd, api.OperatorAddIn{Name: "ada", Grants: []api.Grant{{Role: "admin"}}}).Token
	invitation := m.NewJoinRequest(m.InviteNode(api.NodeInviteIn{Node: "n7"}))
	m.TriggerReconciler("audit.checkpoint", "checkpoint")
	waitUntil(t, "the audit log has a checkpoint", func() bool { return mustCall(m.mesh, api.AuditVerify, api.AuditVerifyIn{}).Checkpoints > 0 })
	old := m.Config
	m.replaceKeys()

	request := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", nil)
	request.Header.Set("Authorization", "Bearer "+token)
	if caller, err := (extension.Operators{Store: m.Pool}).Authenticate(request); err == nil {
		t.Errorf("the old token authenticates as %s", caller.Name)
	}
	expectAPIError(m.mesh, api.NodeJoin, invitation.NodeJoinIn, api.CodeForbidden, "invalid join token")
	if _, err := reconcile.New(t.Context(), old, slog.New(slog.DiscardHandler)); !strings.Contains(fmt.Sprint(err), "has the old ones") {
		t.Errorf("starting a controller with the old keys: %v, want a refusal", err)
	}
	if verified := mustCall(m.mesh, api.AuditVerify, api.AuditVerifyIn{}); len(verified.Problems) > 0 || verified.Checkpoints == 0 {
		t.Errorf("the audit log = %+v, want valid checkpoints", verified)
	}

	t.Log("a node that must rejoin is not lost, so its modules are not moved")
	m.Transact(func(tx pgx.Tx) error {
		_, err := tx.Exec(t.Context(), `
UPDATE mesh.node_health SET resumed_at = NULL, heard = mesh.mesh_now() - CASE node WHEN 'n2' THEN interval '1 hour' ELSE '0' END`)
		if err != nil {
			return err
		}
		if lost, err := nodehealth.Lost(t.Context(), tx); err != nil || len(lost) > 0 {
			t.Errorf("lost nodes = %q (%v), want none", lost, err)
		}
		if _, err := tx.Exec(t.Context(), `UPDATE mesh.nodes SET awaits_rejoin = false`); err != nil {
			return err
		}
		if lost, err := nodehealth.Lost(t.Context(), tx); err != nil || !slices.Equal(lost, []string{"n2"}) {
			t.Errorf("lost nodes without new keys = %q (%v), want n2", lost, err)
		}
		return nil
	})
}

func TestNewKeysChangeNothingWhenRefused(t *testing.T) {
	m := newKeyedMesh(t)
	wantRefusal := func(key newkeys.BackupKey, want string) {
		t.Helper()
		if err := m.trySwitch(key); !strings.Contains(fmt.Sprint(err), want) {
			t.Fatalf("the switch returned %v, want %q", err, want)
		}
		if status := m.status(); !status.Replaced.IsZero() || len(status.Nodes) > 0 {
			t.Errorf("status = %+v, want no replacement", status)
		}
		mustCall(m.mesh, api.ConfigGet, api.ConfigGetIn{Module: "shop", Name: "TOKEN"})
	}
	leaked := m.EnableBackups()
	wantRefusal(newkeys.BackupKey{}, "needs a new one")
	wantRefusal(newkeys.BackupKey{Recipient: leaked.Recipient()}, "needs a new one")

	key, err := backupfile.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	next := newkeys.BackupKey{Recipient: key.Recipient(), Secret: key.TargetSecret()}
	m.RecordBuilds(shopManifest("2"))
	m.PlanAndPush("n1")
	wantRefusal(next, "the release of shop")

	m.n2.Protocol = 0
	m.n2.Report(func(r *schema.Report) { reconciletest.Applied(r, m.n2.applied) })
	waitUntil(t, "the report is stored", func() bool { return len(m.status().Obstacles) > 0 })
	wantRefusal(next, "mesh-host on n2 is from an earlier release")
}
