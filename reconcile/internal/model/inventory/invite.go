package inventory

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/install/foundation"
	"github.com/mesh-control/mesh/internal/network/failover"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/cloudjoin"
)

// The default and the longest lifetime of a join token.
const (
	invitationValidity    = 15 * time.Minute
	maxInvitationValidity = 24 * time.Hour
)

// Joining holds the connection details given to a machine that joins the mesh.
type Joining struct {
	Mesh               string
	Controller         string // host:port that machines connect to; empty disables invitations
	Fingerprint        string // fingerprint of a certificate in the controller's TLS chain, which joining machines verify
	Broker             string // host:port of each broker node, separated by spaces, as joining machines reach them
	BrokerFingerprints string // space-separated certificate pins
	BrokerCA           string // see [schema.Broker]
	DeclarationKey     []byte // ed25519 public key
	Epoch              int64
	Certificate        []byte // the controller's PEM chain
}

// inviteNode creates a single-use join token, replacing any earlier one for the node. Only a hash of the
// token's nonce is stored.
func (i *Inventory) inviteNode(ctx context.Context, tx pgx.Tx, caller string, in api.NodeInviteIn) (api.NodeInviteOut, error) {
	joining := i.config.Joining
	if joining.Controller == "" {
		return api.NodeInviteOut{}, &api.Error{
			Code: api.CodeBlocked, Message: "cannot invite a node: the controller has no address for other machines to connect to",
			Remedy: "set address in the controller's configuration to the host of one of its listen addresses",
		}
	}
	if err := validateInvitation(ctx, tx, in); err != nil {
		return api.NodeInviteOut{}, err
	}
	labels := in.Labels
	if labels == nil {
		labels = map[string]string{}
	}
	activeRegistry, err := RegistryInUse(ctx, tx)
	if err != nil {
		return api.NodeInviteOut{}, err
	}
	token, err := i.newToken(ctx, tx, in.Node, activeRegistry)
	if err != nil {
		return api.NodeInviteOut{}, err
	}
	validity, arch := cmp.Or(time.Duration(in.ValidSeconds)*time.Second, invitationValidity), cmp.Or(in.Arch, "amd64")
	var build hostBuild
	if in.CloudInit {
		if build, err = findHostBuild(ctx, tx, arch); err != nil {
			return api.NodeInviteOut{}, err
		}
	}
	err = tx.QueryRow(ctx, `
INSERT INTO mesh.invitations AS i (node, nonce_sha256, labels, rejoin, invited_by, expires_at, host_manifest, host_archive)
VALUES ($1, $2, $3, $4, $5, mesh.mesh_now() + $6::interval, nullif($7, ''), nullif($8, ''))
ON CONFLICT (node) DO UPDATE SET nonce_sha256 = excluded.nonce_sha256, labels = excluded.labels, rejoin = excluded.rejoin,
  invited_by = excluded.invited_by, expires_at = excluded.expires_at, broker = NULL,
  host_manifest = excluded.host_manifest, host_archive = excluded.host_archive, installing = false
RETURNING expires_at`, in.Node, nonceHash(token.Nonce), labels, in.Rejoin, caller, validity, build.manifest, build.archive).Scan(&token.Expires)
	if err != nil {
		return api.NodeInviteOut{}, fmt.Errorf("store the invitation for node %s: %w", in.Node, err)
	}
	notes, err := i.explainFirewallsToInvitee(ctx, tx)
	if err != nil {
		return api.NodeInviteOut{}, err
	}
	token.Expires = token.Expires.UTC().Truncate(time.Second)
	// echo is a shell builtin, so the token never appears in the world-readable process list.
	command := "echo " + token.String() + " | mesh-host join --token-file -"
	out := api.NodeInviteOut{Node: in.Node, Command: command, Expires: token.Expires, Notes: append(i.localAddressWarnings(activeRegistry), notes...)}
	if in.CloudInit {
		out.CloudInit, err = cloudjoin.UserData(cloudjoin.Invitation{
			Token: token, Validity: validity, CA: lastCertificate(joining.Certificate), Arch: arch, Digest: build.archive,
		})
	}
	return out, err
}

// newToken returns a token without an expiry. Besides the controllers' addresses, it has what the machine needs to test
// its other connections and to explain a failure.
func (i *Inventory) newToken(ctx context.Context, tx pgx.Tx, node string, activeRegistry *Registry) (api.JoinToken, error) {
	joining := i.config.Joining
	token := api.JoinToken{
		Mesh: joining.Mesh, URL: "https://" + joining.Controller, Fingerprint: joining.Fingerprint, Node: node, Nonce: rand.Text(), AcceptsPublic: true,
	}
	local, public, err := ControllerAddresses(ctx, tx, joining.Controller)
	if err != nil {
		return token, err
	}
	localIngresses, publicIngresses, err := ControllerIngressAddresses(ctx, tx)
	if err != nil {
		return token, err
	}
	local, public = append(local, localIngresses...), append(public, publicIngresses...)
	token.Addresses, token.Public = strings.Join(append(local, public...), " "), strings.Join(public, " ")
	servers := strings.Fields(joining.Broker)
	if activeRegistry != nil {
		servers = append(servers, strings.TrimPrefix(activeRegistry.URL, "https://"))
	}
	for _, server := range servers {
		if host, port, _ := net.SplitHostPort(server); host == failover.Host(joining.Controller) && !net.ParseIP(host).IsLoopback() {
			token.Ports = strings.TrimSpace(token.Ports + " " + port)
		}
	}
	token.Firewall, err = firewallToolAt(ctx, tx, failover.Host(joining.Controller))
	return token, err
}

// RevokeInvitations deletes an operator's unused invitations. A used one admits only the machine that has joined with it.
func RevokeInvitations(ctx context.Context, tx pgx.Tx, operator string) error {
	return store.Exec(ctx, tx, "revoke the node invitations of "+operator,
		`DELETE FROM mesh.invitations WHERE invited_by = $1 AND broker IS NULL`, operator)
}

func nonceHash(nonce string) []byte {
	sum := sha256.Sum256([]byte(nonce))
	return sum[:]
}

// validateInvitation rejects an invitation that would fail at join time.
func validateInvitation(ctx context.Context, tx pgx.Tx, in api.NodeInviteIn) error {
	if err := CheckName(in.Node); err != nil {
		return err
	}
	switch {
	case in.ValidSeconds < 0 || in.ValidSeconds > int(maxInvitationValidity.Seconds()):
		return invalidInputError("an invitation can be valid for at most 24 hours, and not for %d seconds", in.ValidSeconds)
	case in.Arch != "" && !in.CloudInit:
		return invalidInputError("an architecture is needed only for cloud-init: add --cloud-init, or omit --arch")
	case in.Arch != "" && in.Arch != "amd64" && in.Arch != "arm64":
		return invalidInputError("unknown architecture %.40q: use amd64 or arm64", in.Arch)
	}
	for key, value := range in.Labels {
		if key == "" || value == "" {
			return invalidInputError("label %q=%q: a name and a value are needed", key, value)
		}
	}
	var known bool
	if err := tx.QueryRow(ctx, `SELECT EXISTS (SELECT FROM mesh.nodes WHERE name = $1)`, in.Node).Scan(&known); err != nil {
		return fmt.Errorf("check whether node %s already exists: %w", in.Node, err)
	}
	if in.Rejoin && !known {
		return &api.Error{Code: api.CodeNotFound, Message: "there is no node " + in.Node + " to replace", Remedy: "mesh node invite " + in.Node}
	}
	if known && !in.Rejoin {
		return nameTakenError(in.Node)
	}
	return nil
}

func nameTakenError(node string) error {
	return &api.Error{
		Code: api.CodeConflict, Message: "another machine is recorded as node " + node,
		Remedy: "mesh node invite " + node + " --rejoin replaces that machine; mesh node forget " + node + " removes it from the mesh",
	}
}

// localAddressWarnings warns if a joining node may be unable to reach the controller, broker or registry,
// because they use a loopback or container bridge address. It is only a warning, since the node may run on
// the same machine.
func (i *Inventory) localAddressWarnings(activeRegistry *Registry) []string {
	parts := []struct{ name, host string }{{"controller", hostnameOfAddress(i.config.Joining.Controller)}, {"broker", hostnameOfAddress(i.config.Joining.Broker)}}
	if activeRegistry != nil {
		parts = append(parts, struct{ name, host string }{"registry", activeRegistry.asArtifactStoreProvider().Host})
	}
	bridge, _ := foundation.BridgeAddress()
	var names []string
	for _, part := range parts {
		if ip := net.ParseIP(part.host); ip != nil && (ip.IsLoopback() || part.host == bridge) {
			names = append(names, part.name+" at "+part.host)
		}
	}
	if names == nil {
		return nil
	}
	return []string{"other machines cannot reach the " + strings.Join(names, ", the ") +
		": use mesh-genesis install --address ADDRESS to install a mesh at a reachable address"}
}

// hostnameOfAddress returns the host of the first host:port in a space-separated list.
func hostnameOfAddress(addresses string) string {
	first, _, _ := strings.Cut(addresses, " ")
	return failover.Host(first)
}
