package inventory_test

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func TestLongBrokerAccountsAreRecreatedAndRevoked(t *testing.T) {
	broker := testenv.NewPrivateBroker(t)
	admin := bus.Admin{URL: broker.AdminURL, User: broker.User, Password: broker.Password}
	if err := admin.PutAccount(t.Context(), bus.ControllerAccount("secret")); err != nil {
		t.Fatal(err)
	}
	m := newMesh(t, func(c *reconcile.Config) {
		c.Address, c.Admin = "10.0.0.1:7443", admin
		c.Broker.MaxBackoff = 200 * time.Millisecond
		c.Broker.URL, c.Broker.Fingerprints = "amqps://controller:secret@"+broker.Host+"/", []string{broker.Fingerprint}
	})
	machine := m.NewJoinRequest(m.InviteNode(api.NodeInviteIn{Node: "n7"}))
	sealed := mustCall(m, api.NodeJoin, machine.NodeJoinIn).Broker
	account, err := pki.OpenAccount(machine.Sealing, "lab", "n7", sealed)
	if err != nil {
		t.Fatal(err)
	}
	var credential schema.Credential
	if err := json.Unmarshal(account, &credential); err != nil {
		t.Fatal(err)
	}
	host := bus.Dial(t.Context(), bus.Config{
		URL: credential.URL, Fingerprints: strings.Fields(credential.Fingerprint), Name: "n7", MaxBackoff: 200 * time.Millisecond,
	})
	defer host.Close()
	waitConnected := func(description string) {
		t.Helper()
		waitUntil(t, description, func() bool { return host.State().Publishing && host.State().Consuming })
	}
	waitRefused := func(description string) {
		t.Helper()
		waitUntil(t, description, func() bool { return errors.Is(host.State().Cause, bus.ErrRefused) })
	}
	waitConnected("the host connects after joining")
	mustCall(m, api.BuilderIssue, api.NodeRef{Node: "n7"})

	broker.WaitForTracking(t, bus.NodeName("n7"))
	if err := admin.DeleteAccount(t.Context(), bus.NodeName("n7")); err != nil {
		t.Fatal(err)
	}
	waitRefused("the broker refuses the deleted account")
	m.TriggerReconciler("broker.accounts", "all")
	waitConnected("the host reconnects with its recreated account")

	// Restart the broker with an empty disk while a declaration is queued.
	m.RecordBuilds(newManifest("web", "1", func(w *schema.Manifest) {
		w.Resources = nil
		w.Artifacts = nil
	}))
	m.Assign("web", "n7")
	m.PlanAndPush("n7")
	waitUntil(t, "the declaration is published", func() bool {
		var published bool
		err := m.Pool.QueryRow(t.Context(), `SELECT published_at IS NOT NULL FROM mesh.declarations WHERE node = 'n7'`).Scan(&published)
		return err == nil && published
	})
	before, err := admin.PasswordHashes(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	broker.Kill()
	broker.WipeData(t)
	broker.Start(t)
	m.TriggerReconciler("broker.accounts", "all")
	waitConnected("the host reconnects after the broker lost its data")
	after, err := admin.PasswordHashes(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if name := bus.BuilderName("n7"); before[name] == "" || after[name] != before[name] {
		t.Error("builder account is missing or its password changed")
	}
	permissions, err := admin.Account(t.Context(), bus.NodeName("n7"))
	if want := bus.NodeAccount("n7", ""); err != nil || permissions.Read != want.Read || permissions.Write != want.Write || len(permissions.Topics) != 2 {
		t.Errorf("recreated account = %+v, %v; want node permissions", permissions, err)
	}
	if _, err := m.Pool.Exec(t.Context(), `UPDATE mesh.declarations SET published_at = published_at - interval '1 hour'`); err != nil {
		t.Fatal(err)
	}
	m.TriggerReconciler("node.deliver-sweep", "sweep")
	conn := m.AdminConn()
	waitUntil(t, "the declaration is queued again", func() bool {
		state, err := conn.Inspect(t.Context(), bus.DeclareQueue("n7"))
		return err == nil && state.Ready == 1
	})

	// Forgetting a node revokes its accounts permanently.
	broker.WaitForTracking(t, bus.NodeName("n7"))
	mustCall(m, api.NodeForget, api.NodeRef{Node: "n7"})
	waitRefused("the broker refuses the forgotten node")
	m.TriggerReconciler("broker.accounts", "all")
	waitUntil(t, "the account sync has run", func() bool {
		var due bool
		err := m.Pool.QueryRow(t.Context(), `SELECT due <= mesh.mesh_now() FROM mesh.work WHERE kind = 'broker.accounts'`).Scan(&due)
		return err == nil && !due
	})
	left, err := admin.PasswordHashes(t.Context())
	if err != nil || left[bus.NodeName("n7")] != "" || left[bus.BuilderName("n7")] != "" {
		t.Errorf("the forgotten node still has broker accounts (error: %v)", err)
	}
}
