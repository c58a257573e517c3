package builds

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/schema"
)

// The builder module, and the names of the secrets that issueBuilderCredentials sets for it.
const (
	builderModule = "builder"
	brokerSecret  = "broker"
	keySecret     = "key"
)

// issueBuilderCredentials gives a node's builder a new broker account and private key, replacing any old
// ones. Both are stored as secrets sealed to the node. The builder derives its signing key from the private
// key.
//
// Creating the broker account cannot be rolled back, so it is done after the secrets are stored in tx. A
// broker failure then rolls the secrets back.
func (b *Builds) issueBuilderCredentials(ctx context.Context, c *extension.Context, tx pgx.Tx, node string) (api.BuilderIssueOut, error) {
	private, public, err := pki.NewSealingKey()
	if err != nil {
		return api.BuilderIssueOut{}, err
	}
	account, err := b.generateSealedBrokerCredential(ctx, tx, node)
	if err == nil {
		err = b.config.Secrets.Give(ctx, tx, node, builderModule, keySecret, private)
	}
	if errors.Is(err, secrets.ErrNoNode) {
		return api.BuilderIssueOut{}, api.NoNode(node)
	}
	if err != nil {
		return api.BuilderIssueOut{}, err
	}
	_, err = tx.Exec(ctx, `
INSERT INTO mesh.builders (node, account, public_key) VALUES ($1, $2, $3)
ON CONFLICT (node) DO UPDATE SET public_key = excluded.public_key, issued_at = mesh.mesh_now(), revision = mesh.builders.revision + 1`,
		node, account.Name, public)
	if err != nil {
		return api.BuilderIssueOut{}, fmt.Errorf("register the builder on node %s: %w", node, err)
	}
	if err := IssueSigningKey(ctx, tx, node, private); err != nil {
		return api.BuilderIssueOut{}, err
	}
	if err := c.Work.Enqueue(ctx, tx, workRecipients, "all", time.Time{}); err != nil {
		return api.BuilderIssueOut{}, err
	}
	if err := c.Desired.Invalidate(ctx, tx, node); err != nil {
		return api.BuilderIssueOut{}, err
	}
	if err := inventory.PutAccount(ctx, tx, b.config.Admin, node, account); err != nil {
		b.config.Log.Error("failed to create broker account", "node", node, "error", err)
		return api.BuilderIssueOut{}, &api.Error{
			Code: api.CodeUnavailable, Message: "cannot create a broker account for the builder on " + node,
			Remedy: "check the broker, then run mesh builder issue --node " + node,
		}
	}
	return api.BuilderIssueOut{Node: node, Account: account.Name}, nil
}

// generateSealedBrokerCredential generates a broker credential for a node's builder and seals it to the node. The caller must
// create the returned account on the broker.
func (b *Builds) generateSealedBrokerCredential(ctx context.Context, tx pgx.Tx, node string) (bus.Account, error) {
	account := bus.BuilderAccount(node, rand.Text()+rand.Text())
	own := schema.Broker{Addresses: b.config.BrokerAddress, Fingerprint: b.config.Fingerprint, CA: b.config.BrokerCA}
	login, err := inventory.NodeBrokerCredential(ctx, tx, own, node, account)
	if err != nil {
		return account, err
	}
	credential, err := schema.Canonical(login)
	if err != nil {
		return account, fmt.Errorf("encode broker credential for the builder on node %s: %w", node, err)
	}
	return account, b.config.Secrets.Give(ctx, tx, node, builderModule, brokerSecret, credential)
}

// Readdress issues a new broker credential to the node's builder, if the node has a builder. A restore must
// call it, because the restored credential points to the old broker, which may still be running.
func (b *Builds) Readdress(ctx context.Context, tx pgx.Tx, node string) error {
	issued, err := hasBuilder(ctx, tx, node)
	if err != nil {
		return err
	}
	if !issued {
		return nil
	}
	account, err := b.generateSealedBrokerCredential(ctx, tx, node)
	if err != nil {
		return err
	}
	return inventory.PutAccount(ctx, tx, b.config.Admin, node, account)
}

// ReissueBuilder replaces the key and the broker account of the node's builder, if it has one.
func (b *Builds) ReissueBuilder(ctx context.Context, c *extension.Context, tx pgx.Tx, node string) error {
	issued, err := hasBuilder(ctx, tx, node)
	if err != nil {
		return err
	}
	if !issued {
		return nil
	}
	return b.IssueBuilder(ctx, c, tx, node)
}

func hasBuilder(ctx context.Context, tx pgx.Tx, node string) (issued bool, _ error) {
	return store.Value[bool](ctx, tx, "look up the builder on node "+node, `SELECT EXISTS (SELECT FROM mesh.builders WHERE node = $1)`, node)
}

// Builders lists the builders that have been issued credentials, with their connection state.
func (b *Builds) Builders(ctx context.Context, q inventory.Queryer) ([]api.Builder, error) {
	rows, err := q.Query(ctx, `
SELECT b.node, b.account, b.public_key, (SELECT max(ended_at) FROM mesh.builds WHERE builder = b.node)
FROM mesh.builders b ORDER BY b.node`)
	if err != nil {
		return nil, fmt.Errorf("list registered builders: %w", err)
	}
	builders, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (api.Builder, error) {
		var builder api.Builder
		var last *time.Time
		var key []byte
		err := row.Scan(&builder.Node, &builder.Account, &key, &last)
		if key != nil {
			builder.Key = pki.KeyFingerprint(key)
		}
		if last != nil {
			builder.LastBuild = *last
		}
		return builder, err
	})
	if err != nil {
		return nil, fmt.Errorf("list registered builders: %w", err)
	}
	if len(builders) == 0 {
		return []api.Builder{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	connections, err := b.config.Admin.ListConnections(ctx)
	if err != nil {
		b.config.Log.Warn("failed to list broker connections", "error", err)
	}
	for i := range builders {
		builders[i].ConnectionUnknown = err != nil
		for _, connection := range connections {
			if connection.User == builders[i].Account && connection.State == "running" {
				builders[i].Connected = true
				builders[i].Outdated = connection.ClientName != "" && !connection.SharesProtocol()
			}
		}
	}
	return builders, nil
}

// syncBuilderKeysToCatalogue registers the builders' public keys with the catalogue and unregisters the keys
// of removed builders. It runs whenever a key is issued. It also runs periodically, in case a node was
// removed or the catalogue had not started yet.
func (b *Builds) syncBuilderKeysToCatalogue(ctx context.Context, run *extension.Run, _ string) (string, error) {
	return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, `
SELECT catalogue.request_register_recipient(b.node, b.public_key) FROM mesh.builders b
WHERE b.public_key IS NOT NULL AND NOT EXISTS (SELECT FROM catalogue.recipients r WHERE r.name = b.node AND r.public_key = b.public_key)`)
		if err == nil {
			_, err = tx.Exec(ctx, `
SELECT catalogue.request_unregister_recipient(r.name) FROM catalogue.recipients r
WHERE NOT EXISTS (SELECT FROM mesh.builders b WHERE b.node = r.name AND b.public_key IS NOT NULL)`)
		}
		if err != nil {
			return fmt.Errorf("register builder keys with the catalogue: %w", err)
		}
		return nil
	})
}
