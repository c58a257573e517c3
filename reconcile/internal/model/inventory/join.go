package inventory

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// joinNode registers an invited machine and returns the configuration for its mesh-host.
//
// The machine may crash before it saves the response. A retry with the same keys therefore gets the same
// response, even after the invitation expires.
func (i *Inventory) joinNode(ctx context.Context, c *extension.Context, tx pgx.Tx, in api.NodeJoinIn) (api.NodeJoinOut, error) {
	joining := i.config.Joining
	out := api.NodeJoinOut{Mesh: joining.Mesh, DeclarationKey: joining.DeclarationKey, Epoch: joining.Epoch}
	machine := api.NodeAddIn{
		Name: in.Node, Address: in.Address, PublicAddress: in.PublicAddress, Remote: in.Remote, Identity: in.Identity, SealingKey: in.SealingKey,
	}
	if err := checkNode(machine); err != nil {
		return out, err
	}
	if net.ParseIP(in.Address) == nil {
		return out, invalidInputError("node %s: the address %q is not an IP address", in.Node, in.Address)
	}
	if !in.Proved() {
		return out, &api.Error{
			Code: api.CodeForbidden, Message: "the join request is not signed with the private key of the machine's identity",
			Remedy: "run the command printed by mesh node invite on the machine itself",
		}
	}
	invited, err := lockInvitation(ctx, tx, in)
	if err != nil {
		return out, err
	}
	if invited.broker != nil {
		out.Broker = *invited.broker
		out.Heard, err = i.handleJoinWithUsedToken(ctx, c, tx, machine)
		if err != nil {
			return out, err
		}
		return out, recordSource(ctx, c, tx, in.Node)
	}
	if invited.expired {
		return out, &api.Error{
			Code: api.CodeForbidden, Message: "the invitation of node " + in.Node + " expired at " + invited.expires.UTC().Format(time.RFC3339),
			Remedy: invited.reinviteCommand(in.Node),
		}
	}
	machine.Labels = invited.labels
	err = extension.Attest(ctx, c.Registry, extension.Attestation{Node: in.Node, Address: in.Address, Identity: in.Identity, Labels: invited.labels})
	if err != nil {
		return out, err
	}
	if invited.rejoin {
		err = Rejoin(ctx, c, tx, machine)
	} else {
		_, err = i.addNode(ctx, c, tx, machine)
	}
	if err != nil {
		return out, err
	}
	if err := recordSource(ctx, c, tx, in.Node); err != nil {
		return out, err
	}
	out.Broker, err = i.createNodeAccount(ctx, tx, machine)
	return out, err
}

// invitation is a row of mesh.invitations.
type invitation struct {
	labels  map[string]string
	rejoin  bool
	expires time.Time
	expired bool
	broker  *schema.Sealed // the node's sealed broker credential; nil until the invitation is used
}

func (i invitation) reinviteCommand(node string) string {
	if i.rejoin {
		return "mesh node invite " + node + " --rejoin"
	}
	return "mesh node invite " + node
}

// lockInvitation reads and locks the invitation for a join request. If two machines present the same token at
// once, the second waits and then finds the invitation already used.
func lockInvitation(ctx context.Context, tx pgx.Tx, in api.NodeJoinIn) (invitation, error) {
	var found invitation
	err := tx.QueryRow(ctx, `
SELECT labels, rejoin, expires_at, expires_at <= mesh.mesh_now(), broker FROM mesh.invitations
WHERE node = $1 AND nonce_sha256 = $2 FOR UPDATE`, in.Node, nonceHash(in.Nonce)).
		Scan(&found.labels, &found.rejoin, &found.expires, &found.expired, &found.broker)
	if errors.Is(err, pgx.ErrNoRows) {
		return found, &api.Error{
			Code: api.CodeForbidden,
			Message: "invalid join token for node " + in.Node + ": it was not issued by this mesh, a newer one replaced it, " +
				"its operator has lost access, or the node was forgotten",
			Remedy: "mesh node invite " + in.Node,
		}
	}
	if err != nil {
		return found, fmt.Errorf("read the invitation for node %s: %w", in.Node, err)
	}
	return found, nil
}

// handleJoinWithUsedToken handles a join request whose token was already used. If the same machine is retrying, it
// updates the node's address and returns the time of the node's last report. It rejects any other machine.
func (i *Inventory) handleJoinWithUsedToken(ctx context.Context, c *extension.Context, tx pgx.Tx, machine api.NodeAddIn) (time.Time, error) {
	var same, moved bool
	var lastReport *time.Time
	err := tx.QueryRow(ctx, `
SELECT n.identity = $2 AND n.sealing_key = $3, n.address <> $4 OR $5 NOT IN ('', n.public_address) OR ($6 AND NOT n.remote), r.received_at
FROM mesh.nodes n LEFT JOIN mesh.reports r ON r.node = n.name WHERE n.name = $1`,
		machine.Name, machine.Identity, machine.SealingKey, machine.Address, machine.PublicAddress, machine.Remote).Scan(&same, &moved, &lastReport)
	switch {
	case err != nil:
		return time.Time{}, fmt.Errorf("read the stored keys of node %s: %w", machine.Name, err)
	case !same:
		return time.Time{}, &api.Error{
			Code: api.CodeForbidden, Message: "the token was used: another machine has joined with it as node " + machine.Name,
			Remedy: "mesh node invite with another name for this machine, or mesh node invite " + machine.Name + " --rejoin to replace the other one",
		}
	case moved:
		_, err = i.addNode(ctx, c, tx, machine)
	}
	if err != nil || lastReport == nil {
		return time.Time{}, err
	}
	return *lastReport, nil
}

// createNodeAccount creates the broker account and queues of a joining machine. It returns the account's
// credential, encrypted to the machine's key. The credential is written to tx before the broker is changed,
// so that the write can be rolled back if the broker call fails.
func (i *Inventory) createNodeAccount(ctx context.Context, tx pgx.Tx, machine api.NodeAddIn) (schema.Sealed, error) {
	joining := i.config.Joining
	account := bus.NodeAccount(machine.Name, rand.Text()+rand.Text())
	own := schema.Broker{Addresses: joining.Broker, Fingerprint: joining.BrokerFingerprints, CA: joining.BrokerCA}
	login, err := NodeBrokerCredential(ctx, tx, own, machine.Name, account)
	if err != nil {
		return schema.Sealed{}, err
	}
	// A host of an earlier release does not say that it is remote, so every host gets the public addresses to fall back on.
	public, err := PublicServers(ctx, tx, strings.Fields(joining.Broker)...)
	if err != nil {
		return schema.Sealed{}, err
	}
	if public != nil && !machine.Remote {
		login.Addresses = strings.Join(append(strings.Fields(login.Addresses), public...), " ")
	}
	credential, err := schema.Canonical(login)
	if err != nil {
		return schema.Sealed{}, fmt.Errorf("encode broker credential of node %s: %w", machine.Name, err)
	}
	sealed, err := pki.SealAccount(machine.SealingKey, joining.Mesh, machine.Name, credential)
	if err != nil {
		return sealed, fmt.Errorf("seal broker credential of node %s: %w", machine.Name, err)
	}
	if _, err := tx.Exec(ctx, `UPDATE mesh.invitations SET broker = $2 WHERE node = $1`, machine.Name, sealed); err != nil {
		return sealed, fmt.Errorf("store broker credential of node %s: %w", machine.Name, err)
	}
	// If another machine previously used this node name, disconnect it by revoking the node's existing broker
	// accounts (for the host and the builder).
	if err = i.revokeAccounts(ctx, tx, machine.Name); err == nil {
		err = PutAccount(ctx, tx, i.config.Admin, machine.Name, account)
	}
	if err == nil {
		err = i.createNodeBrokerQueues(ctx, machine.Name)
	}
	if err != nil {
		i.config.Log.Error("failed to create broker account", "node", machine.Name, "error", err)
		return sealed, &api.Error{
			Code: api.CodeUnavailable, Message: "cannot create a broker account for node " + machine.Name,
			Remedy: "check the broker, then run the join command again",
		}
	}
	return sealed, nil
}

// brokerTimeout limits broker operations during an API call.
const brokerTimeout = 10 * time.Second

func (i *Inventory) createNodeBrokerQueues(ctx context.Context, node string) error {
	ctx, cancel := context.WithTimeout(ctx, brokerTimeout)
	defer cancel()
	return bus.DeclareNode(ctx, i.config.Bus, node)
}

// revokeAccounts deletes the broker accounts of a node's host and builder, which closes their connections.
func (i *Inventory) revokeAccounts(ctx context.Context, tx pgx.Tx, node string) error {
	if _, err := tx.Exec(ctx, `DELETE FROM mesh.accounts WHERE node = $1`, node); err != nil {
		return fmt.Errorf("revoke the broker accounts of node %s: %w", node, err)
	}
	for _, account := range []string{bus.NodeName(node), bus.BuilderName(node)} {
		if err := i.config.Admin.DeleteAccount(ctx, account); err != nil {
			return err
		}
	}
	return nil
}
