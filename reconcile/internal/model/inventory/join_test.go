package inventory_test

import (
	"bytes"
	"encoding/json"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/controllertest"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func TestJoinSecretsAreNotStoredOrLogged(t *testing.T) {
	testenv.UseRabbitMQ(t)
	m := newMesh(t, controllertest.WithAddress)
	token := m.InviteNode(api.NodeInviteIn{Node: "n7"})
	if token.URL != "https://10.0.0.1:7443" || time.Until(token.Expires) > 16*time.Minute {
		t.Errorf("token = %+v, want the controller's URL and a 15-minute lifetime", token)
	}
	machine := m.NewJoinRequest(token)
	answer := mustCall(m, api.NodeJoin, machine.NodeJoinIn)
	account, err := pki.OpenAccount(machine.Sealing, "lab", "n7", answer.Broker)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := pki.OpenAccount(machine.Sealing, "lab", "n8", answer.Broker); err == nil {
		t.Error("the credential could be unsealed under another node's name")
	}
	var credential schema.Credential
	if err := json.Unmarshal(account, &credential); err != nil {
		t.Fatal(err)
	}
	broker, err := url.Parse(credential.URL)
	if err != nil {
		t.Fatal(err)
	}
	password, _ := broker.User.Password()
	for _, secret := range []string{token.Nonce, password} {
		m.ExpectNotInDatabase([]byte(secret))
		if secret == "" || strings.Contains(m.Logged.String(), secret) {
			t.Error("secret is empty or appears in the controller's log")
		}
	}
	if broker.User.Username() != "node.n7" || credential.Fingerprint != m.Broker.Fingerprint {
		t.Errorf("account = %s, pin = %s; want node.n7 and the broker's fingerprint", broker.User.Username(), credential.Fingerprint)
	}
	conn := bus.Dial(t.Context(), bus.Config{URL: credential.URL, Fingerprints: strings.Fields(credential.Fingerprint), Name: "n7"})
	defer conn.Close()
	if err := conn.WaitReady(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestRepeatedJoinRequiresSameMachine(t *testing.T) {
	m := newMesh(t, controllertest.WithAddress)
	token := m.InviteNode(api.NodeInviteIn{Node: "n7"})
	machine := m.NewJoinRequest(token)
	first := mustCall(m, api.NodeJoin, machine.NodeJoinIn)
	if _, err := m.Pool.Exec(t.Context(), `UPDATE mesh.invitations SET expires_at = mesh.mesh_now() - interval '1 day'`); err != nil {
		t.Fatal(err)
	}
	machine.Address = "10.0.0.9"
	machine.SignAgain(t)
	if again := mustCall(m, api.NodeJoin, machine.NodeJoinIn); !bytes.Equal(again.Broker.Data, first.Broker.Data) {
		t.Error("repeated join returned a different credential")
	}
	if node := m.Node("n7"); node.Address != "10.0.0.9" {
		t.Errorf("address = %s, want 10.0.0.9", node.Address)
	}
	// This caller has the token and the public keys, but not the private keys.
	thief := m.NewJoinRequest(token)
	thief.Identity, thief.SealingKey, thief.Address = machine.Identity, machine.SealingKey, "10.6.6.6"
	thief.SignAgain(t)
	expectAPIError(m, api.NodeJoin, thief.NodeJoinIn, api.CodeForbidden, "not signed with the private key")
	thief.Proof = machine.Proof
	expectAPIError(m, api.NodeJoin, thief.NodeJoinIn, api.CodeForbidden, "not signed with the private key")
	// Another machine takes the node's name between invitation and joining.
	late := m.NewJoinRequest(m.InviteNode(api.NodeInviteIn{Node: "n8"}))
	mustCall(m, api.NodeAdd, m.Machine("n8").Keys)
	expectAPIError(m, api.NodeJoin, late.NodeJoinIn, api.CodeConflict, "another machine is recorded as node n8",
		"mesh node invite n8 --rejoin", "mesh node forget n8")
}

func TestInviteWarnsAboutLocalAddresses(t *testing.T) {
	m := newMesh(t, controllertest.WithAddress)
	notes := strings.Join(mustCall(m, api.NodeInvite, api.NodeInviteIn{Node: "n7"}).Notes, "\n")
	if !strings.Contains(notes, "broker at 127.0.0.1") || strings.Contains(notes, "10.0.0.1") {
		t.Errorf("notes = %q, want a warning about the broker only", notes)
	}
	m.Stop()
	m.Config.Address = ""
	m.Start()
	expectAPIError(m, api.NodeInvite, api.NodeInviteIn{Node: "n7"}, api.CodeBlocked, "the controller has no address")
}
