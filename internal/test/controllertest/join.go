package controllertest

import (
	"crypto/ed25519"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// WithAddress gives the controller the address that invitations need.
func WithAddress(c *reconcile.Config) { c.Address = "10.0.0.1:7443" }

// JoinRequest is a signed join request with the machine's private keys.
type JoinRequest struct {
	api.NodeJoinIn
	Signing ed25519.PrivateKey
	Sealing []byte
}

// InviteNode invites a node and returns its join token.
func (m *Fixture) InviteNode(in api.NodeInviteIn) api.JoinToken {
	m.T.Helper()
	command := reconciletest.Do(m.Mesh, api.NodeInvite, in).Command // "echo TOKEN | mesh-host join ..."
	token, err := api.ParseJoinToken(strings.Fields(command)[1])
	if err != nil {
		m.T.Fatal(err)
	}
	return token
}

// NewJoinRequest returns the request of a new machine at 10.0.0.7.
func (m *Fixture) NewJoinRequest(token api.JoinToken) *JoinRequest {
	m.T.Helper()
	sealing, public, err := pki.NewSealingKey()
	if err != nil {
		m.T.Fatal(err)
	}
	j := &JoinRequest{Signing: reconciletest.Key(m.T), Sealing: sealing}
	j.NodeJoinIn = api.NodeJoinIn{
		Node: token.Node, Nonce: token.Nonce, Address: "10.0.0.7", Identity: j.Signing.Public().(ed25519.PublicKey), SealingKey: public,
	}
	j.SignAgain(m.T)
	return j
}

// SignAgain signs the request after a change of its fields.
func (j *JoinRequest) SignAgain(t testing.TB) {
	t.Helper()
	if err := j.Sign(j.Signing); err != nil {
		t.Fatal(err)
	}
}
