package reconcile_test

import (
	"context"
	"crypto/ed25519"
	"errors"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/audit"
	"github.com/mesh-control/mesh/reconcile/internal/events/events"
	drift "github.com/mesh-control/mesh/reconcile/internal/observe/drift"
	"github.com/mesh-control/mesh/reconcile/internal/release/releases"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// callLog records the calls that a plugin receives.
type callLog struct {
	mu    sync.Mutex
	calls map[string]bool
}

func (n *callLog) recordCall(call string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.calls[call] = true
}

func (n *callLog) wasCalledCondition(call string) func() bool {
	return func() bool {
		n.mu.Lock()
		defer n.mu.Unlock()
		return n.calls[call]
	}
}

func (n *callLog) reset() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.calls)
}

// vault is an in-memory secrets driver.
type vault struct{ sync.Map }

func (v *vault) Put(_ context.Context, name string, value []byte) error {
	v.Store(name, value)
	return nil
}

func (v *vault) Get(_ context.Context, name string) ([]byte, error) {
	value, _ := v.Load(name)
	text, _ := value.([]byte)
	return text, nil
}

func (v *vault) Delete(_ context.Context, name string) error {
	v.Map.Delete(name)
	return nil
}

// newRecordingPlugin returns a plugin that logs its calls to n and stores its extension context in c.
func newRecordingPlugin(n *callLog, c **extension.Context) extension.Extension {
	return extension.Plugin("acme", extension.Extension{
		API: func(host *extension.Context) []extension.Method { *c = host; return nil },
		Reconcilers: []extension.Reconciler{{Name: "acme.widgets", ShardBy: extension.ShardNone,
			Run: func(_ context.Context, _ *extension.Run, key string) (string, error) {
				n.recordCall("run " + key)
				return extension.Done, nil
			}}},
		Section: func(_ context.Context, _ *extension.Context, node extension.Node) (extension.Section, error) {
			n.recordCall("section " + node.Name)
			return extension.Section{}, nil
		},
		StatusHandlers: []extension.StatusHandler{func(_ context.Context, _ *extension.Context, _ pgx.Tx, report schema.Report) error {
			n.recordCall("report " + report.Node)
			return nil
		}},
		Parts: []extension.Part{
			extension.Driver("vault", "1", &vault{}),
			extension.Attestor("names", "1", func(_ context.Context, machine extension.Attestation) error {
				if machine.Node == "n9" {
					return &api.Error{Code: api.CodeForbidden, Message: "n9 is not an approved machine"}
				}
				return nil
			}),
			extension.AuditSink("journal", "1", func(_ context.Context, records []extension.AuditRecord) error {
				for _, record := range records {
					n.recordCall("audit " + record.Method)
				}
				return nil
			}),
		},
	})
}

func TestPluginPorts(t *testing.T) {
	n := &callLog{calls: map[string]bool{}}
	var c *extension.Context
	m := newMesh(t, func(config *reconcile.Config) {
		config.Address, config.Plugins = "10.0.0.1:7443", []extension.Extension{newRecordingPlugin(n, &c)}
	})
	n1 := m.Join("n1")

	t.Run("status handler receives reports", func(t *testing.T) { waitUntil(t, "the plugin receives n1's report", n.wasCalledCondition("report n1")) })
	t.Run("audit sink receives records", func(t *testing.T) {
		waitUntil(t, "the sink receives nodes/add", n.wasCalledCondition("audit nodes/add"))
	})
	t.Run("inventory returns the last report", func(t *testing.T) {
		n1.Report(func(r *schema.Report) { r.Cause = "the newest" })
		waitUntil(t, "the report is stored", func() bool {
			report, err := c.Inventory.Get(t.Context(), "n1")
			return err == nil && report != nil && report.Cause == "the newest" && report.Sequence == n1.Sequence
		})
		if report, err := c.Inventory.Get(t.Context(), "n7"); report != nil || err != nil {
			t.Errorf("Get for an unknown node = %v, %v; want nil, nil", report, err)
		}
	})
	t.Run("secret stores", func(t *testing.T) { testSecretStores(t, m, c) })
	t.Run("expired command triggers reconcilers", func(t *testing.T) {
		waitUntil(t, "n1 is composed", n.wasCalledCondition("section n1"))
		n.reset()
		late := newPruneCommand("n1", "acme.widgets:w7:x", time.Second)
		if _, err := m.EnqueueCommand(late); err != nil {
			t.Fatal(err)
		}
		late.Key = "nobody:w8:x"
		if _, err := m.EnqueueCommand(late); err != nil {
			t.Fatal(err)
		}
		waitUntil(t, "the plugin's reconciler runs", n.wasCalledCondition("run w7"))
		waitUntil(t, "n1 is recomposed", n.wasCalledCondition("section n1"))
	})
	t.Run("join token is single-use", func(t *testing.T) { testJoinTokenIsSingleUse(t, m, c) })
}

func testSecretStores(t *testing.T, m *mesh, c *extension.Context) {
	for _, store := range []string{"", "vault"} {
		secret := extension.Secret{Store: store, Name: "key"}
		change := func(do func(tx pgx.Tx) error) {
			t.Helper()
			if err := c.Transact(t.Context(), do); err != nil {
				t.Fatal(err)
			}
		}
		change(func(tx pgx.Tx) error { return c.Secrets.Put(t.Context(), tx, secret, []byte("hunter2")) })
		if value, err := c.Secrets.Resolve(t.Context(), secret); err != nil || string(value) != "hunter2" {
			t.Errorf("Resolve in store %q = %q, %v; want hunter2", store, value, err)
		}
		if value, err := m.Host.Context().Secrets.Resolve(t.Context(), secret); err == nil {
			t.Errorf("another extension could read the secret: %q", value)
		}
		var shown int
		if err := m.Pool.QueryRow(t.Context(),
			`SELECT count(*) FROM mesh.kept_secrets s WHERE s::text LIKE '%hunter2%' OR s::text LIKE '%68756e74657232%'`).Scan(&shown); err != nil || shown != 0 {
			t.Errorf("rows with the plaintext = %d, %v; want 0", shown, err)
		}
		change(func(tx pgx.Tx) error { return c.Secrets.Delete(t.Context(), tx, secret) })
		var gone *api.Error
		if _, err := c.Secrets.Resolve(t.Context(), secret); !errors.As(err, &gone) || gone.Code != api.CodeNotFound {
			t.Errorf("Resolve in store %q after Delete = %v, want not found", store, err)
		}
	}
	if err := c.Transact(t.Context(), func(tx pgx.Tx) error {
		return c.Secrets.Put(t.Context(), tx, extension.Secret{Store: "safe", Name: "key"}, nil)
	}); err == nil {
		t.Error("Put succeeded with an unregistered store")
	}
}

func testJoinTokenIsSingleUse(t *testing.T, m *mesh, c *extension.Context) {
	issue := func(node string, txErr error) api.JoinToken {
		t.Helper()
		var out api.NodeInviteOut
		err := c.Transact(t.Context(), func(tx pgx.Tx) (err error) {
			if out, err = c.PKI.IssueJoinToken(t.Context(), tx, api.NodeInviteIn{Node: node}, "acme"); err != nil {
				return err
			}
			return txErr
		})
		if !errors.Is(err, txErr) {
			t.Fatal(err)
		}
		token, err := api.ParseJoinToken(strings.Fields(out.Command)[1]) // the command is "echo TOKEN | mesh-host join ..."
		if err != nil {
			t.Fatal(err)
		}
		return token
	}
	undone := errors.New("undone")
	expectAPIError(m, api.NodeJoin, m.NewJoinRequest(issue("n7", undone)).NodeJoinIn, api.CodeForbidden, "invalid join token")
	token := issue("n7", nil)
	mustCall(m, api.NodeJoin, m.NewJoinRequest(token).NodeJoinIn)
	expectAPIError(m, api.NodeJoin, m.NewJoinRequest(token).NodeJoinIn, api.CodeForbidden, "another machine has joined")
	expectAPIError(m, api.NodeJoin, m.NewJoinRequest(issue("n9", nil)).NodeJoinIn, api.CodeForbidden, "n9 is not an approved machine")
}

// Plugin authors rely on the order of the built-in extensions listed in docs/development/plugins.md.
func TestBuiltInExtensionOrderMatchesDocs(t *testing.T) {
	text, err := os.ReadFile("../docs/development/plugins.md")
	if err != nil {
		t.Fatal(err)
	}
	documented := regexp.MustCompile(`(?s)<!-- order -->\s*(.*?)<!-- -->`).FindStringSubmatch(string(text))
	if documented == nil {
		t.Fatal("docs/development/plugins.md has no <!-- order --> block")
	}
	want := strings.Fields(strings.NewReplacer("`", " ", ",", " ", "\n", " ").Replace(documented[1]))
	without := slices.DeleteFunc(slices.Clone(want), func(name string) bool { return name == "audit-sinks" })
	sink := extension.AuditSink("x", "1", func(context.Context, []extension.AuditRecord) error { return nil })
	for _, c := range []struct {
		parts []extension.Part
		want  []string
	}{{nil, without}, {[]extension.Part{sink}, want}} {
		m := reconciletest.New(t, func(config *reconcile.Config) { config.Parts = c.parts })
		if got := m.Host.Names(); !slices.Equal(got, c.want) {
			t.Errorf("extensions = %v\nwant %v", got, c.want)
		}
		var ticks int
		if err := m.Pool.QueryRow(t.Context(), `SELECT count(*) FROM mesh.work WHERE kind = 'audit-sinks'`).Scan(&ticks); err != nil || (ticks > 0 && c.parts == nil) {
			t.Errorf("audit-sinks work items = %d, %v; want none without a sink", ticks, err)
		}
		m.Stop()
	}
}

func TestUnregisteredExtensionsAreAbsent(t *testing.T) {
	t.Parallel()
	h, err := extension.New(extension.Config{Extensions: []extension.Extension{{Name: "other"}}})
	if err != nil {
		t.Fatal(err)
	}
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	_, rollouts := releases.Extensions(releases.Config{})
	for route, e := range map[string]extension.Extension{
		"webhooks/list": events.New(events.Config{}), "fleet/drift": drift.New(0), "rollouts/list": rollouts, "audit/verify": audit.New(key),
	} {
		_, err := h.Invoke(t.Context(), extension.Caller{}, route, nil)
		var refusal *api.Error
		if !errors.As(err, &refusal) || refusal.Code != api.CodeNotFound || h.Context().Registry.Hosted(e.Name) {
			t.Errorf("Invoke(%s) = %v, want not found", route, err)
		}
		if len(e.Migrations) == 0 || len(e.Reconcilers) == 0 || h.Context().Registry.Reconciles(e.Reconcilers[0].Name) {
			t.Errorf("%s must define migrations and a reconciler that is not registered", e.Name)
		}
		if slices.ContainsFunc(h.Migrations(), func(m extension.Migration) bool { return m.Owner() == e.Name }) {
			t.Errorf("host has migrations of unregistered extension %s", e.Name)
		}
	}
}

func TestBuiltInReconcilerIntervals(t *testing.T) {
	sink := extension.AuditSink("x", "1", func(context.Context, []extension.AuditRecord) error { return nil })
	m := newMesh(t, func(config *reconcile.Config) { config.Parts = []extension.Part{sink} })
	for kind, want := range map[string]time.Duration{
		"audit-sinks": 5 * time.Second, "fleet.drift": 15 * time.Minute, "rollout": 30 * time.Second,
		"iam.reconcile": 5 * time.Minute, "inventory.hygiene": 5 * time.Minute,
		"tenancy": 30 * time.Second, "quorum.batches": time.Minute, "audit.checkpoint": time.Hour,
	} {
		shortest := want*9/10 - 3*time.Second
		if fallback := 5 * time.Minute; want < fallback { // a timer runs the key, and its row is due later
			shortest += fallback
			want += fallback
		}
		waitUntil(t, kind+" has run", func() bool {
			var key string
			var wait time.Duration
			err := m.Pool.QueryRow(t.Context(), `SELECT key, due - mesh.mesh_now() FROM mesh.work WHERE kind = $1`, kind).Scan(&key, &wait)
			if err == nil && wait > 0 && wait <= shortest { // the last run is too long ago to show the interval
				m.TriggerReconciler(kind, key)
			}
			return err == nil && wait > shortest && wait <= want
		})
	}
	var hasQuorum, hasSecrets bool
	err := m.Pool.QueryRow(t.Context(), `
SELECT bool_or(name LIKE 'quorum/%'), bool_or(name = 'secrets/0002_kept') FROM mesh.mesh_migrations`).Scan(&hasQuorum, &hasSecrets)
	if err != nil || !hasQuorum || !hasSecrets {
		t.Errorf("migrations applied: quorum = %v, secrets = %v, %v; want both", hasQuorum, hasSecrets, err)
	}
}

func TestTimestampDefaultsUseMeshClock(t *testing.T) {
	m := newMesh(t)
	rows, err := m.Pool.Query(t.Context(), `
SELECT table_name || '.' || column_name || ' ' || column_default FROM information_schema.columns
WHERE table_schema = 'mesh' AND replace(column_default, 'mesh_now()', '') ~ '(now\(|_timestamp\(|CURRENT)'`)
	if err != nil {
		t.Fatal(err)
	}
	wrong, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil || len(wrong) > 0 {
		t.Errorf("defaults that do not use mesh_now() = %v, %v; want none", wrong, err)
	}
}
