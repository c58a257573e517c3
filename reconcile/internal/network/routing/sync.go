package routing

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

const (
	resendAfter   = 5 * time.Second  // for a node that reports without confirming its table
	tableLifetime = 10 * time.Minute // how long a table waits for a host to connect
	maxTableSize  = 11 << 20         // fits a broker message after base64 encoding
)

// syncer implements the workSync reconciler.
type syncer struct {
	mesh string

	mu     sync.Mutex
	keys   map[string]string // cache of the last table's secrets; see [meshState.table]
	claims []string          // the routes and their modules as of the last run
}

// run issues the mesh's own certificates, sends tables to the ingresses that need one, and schedules ACME orders.
func (y *syncer) run(ctx context.Context, run *extension.Run, _ string) (string, error) {
	y.mu.Lock()
	defer y.mu.Unlock()
	if err := run.Tx(ctx, func(tx pgx.Tx) error { return inventory.ReleaseRoutesOfSilentNodes(ctx, tx) }); err != nil {
		return "", err
	}
	s, err := y.prepareState(ctx, run.Context)
	if err != nil {
		return "", err
	}
	outcome, err := y.sendTables(ctx, run.Context, s)
	return outcome, errors.Join(err, y.recomposeIfClaimsChanged(ctx, run.Context, s), enqueueOrders(ctx, run.Context, s))
}

// prepareState returns the mesh's state after creating the keys and certificates that it lacks.
func (y *syncer) prepareState(ctx context.Context, c *extension.Context) (*meshState, error) {
	s, err := readState(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	due, needsKey := s.certificatesToIssue(), s.account.settings != nil && s.account.thumbprint == ""
	if len(due) == 0 && !needsKey {
		return s, nil
	}
	if needsKey {
		if err := createAccountKey(ctx, c); err != nil {
			return nil, err
		}
	}
	for _, key := range due {
		if err := issueCertificate(ctx, c, y.mesh, key); err != nil {
			return nil, err
		}
	}
	return readState(ctx, c.Store)
}

// recomposeIfClaimsChanged updates the plans of modules for which a host name may have become taken or free.
func (y *syncer) recomposeIfClaimsChanged(ctx context.Context, c *extension.Context, s *meshState) error {
	claims := make([]string, len(s.routes))
	for i, route := range s.routes {
		claims[i] = route.Module + " " + route.Host + route.Path
	}
	if y.claims != nil && slices.Equal(claims, y.claims) {
		return nil
	}
	err := c.Transact(ctx, func(tx pgx.Tx) error { return inventory.InvalidateRouted(ctx, c, tx) })
	if err == nil {
		y.claims = claims
	}
	return err
}

func (y *syncer) sendTables(ctx context.Context, c *extension.Context, s *meshState) (outcome string, err error) {
	if len(s.ingresses) == 0 {
		return extension.Done, nil
	}
	if err := y.loadKeys(ctx, c, s); err != nil {
		return "", err
	}
	outcome, table := extension.Done, s.table(y.keys)
	for _, i := range s.ingresses {
		switch {
		case s.isCurrent(i):
		case i.sentDigest != s.digest, i.answered && s.now.Sub(i.sentAt) >= resendAfter:
			err = errors.Join(err, y.sendTable(ctx, c, s, i, table))
		case i.answered:
			outcome = extension.SyncAgain
		}
	}
	return outcome, err
}

func (y *syncer) loadKeys(ctx context.Context, c *extension.Context, s *meshState) error {
	keys := map[string]string{}
	load := func(id string, secret extension.Secret) error {
		if keys[id] = y.keys[id]; keys[id] != "" {
			return nil
		}
		key, err := c.Secrets.Resolve(ctx, secret)
		keys[id] = string(key)
		return err
	}
	for _, cert := range append(s.served(), s.certificates[peerIdentity]) {
		if err := load(cert.id, keySecret(cert.id)); err != nil {
			return fmt.Errorf("read the private key of certificate %s: %w", cert.name, err)
		}
	}
	for _, p := range s.passwords {
		if err := load(p.Salt, passwordSecret(p.ID)); err != nil {
			return fmt.Errorf("read the hash of password %s: %w", p.ID, err)
		}
	}
	y.keys = keys
	return nil
}

// sendTable replaces any table that is still queued for the ingress.
func (y *syncer) sendTable(ctx context.Context, c *extension.Context, s *meshState, i ingress, table control.Table) error {
	table.Node, table.Version, table.Peers = i.node, i.sentVersion, s.peersOf(i)
	if i.sentDigest != s.digest || i.reportedVersion > i.sentVersion {
		// The time keeps a restored database from reusing a version for other contents.
		table.Version = max(i.sentVersion+1, i.reportedVersion+1, s.now.UnixMilli())
	}
	sealed, err := y.sealTable(table, i.sealingKey)
	if err != nil {
		return fmt.Errorf("seal the routing table for node %s: %w", i.node, err)
	}
	return c.Transact(ctx, func(tx pgx.Tx) error {
		if err := c.Commands.Cancel(ctx, tx, i.command); err != nil {
			return err
		}
		id, err := c.Commands.Enqueue(ctx, tx, extension.Command{
			Node: i.node, Kind: command.IngressTable.Name, Payload: command.IngressTableIn{Table: sealed},
			By: "extension ingress", NotAfter: s.now.Add(tableLifetime),
		})
		if err != nil {
			return err
		}
		_, err = tx.Exec(ctx, `
UPDATE mesh.ingresses SET sent_version = $2, sent_digest = $3, command = $4, sent_at = mesh.mesh_now(),
  unanswered_since = coalesce(unanswered_since, mesh.mesh_now()) WHERE node = $1`, i.node, table.Version, s.digest, id)
		return err
	})
}

func (y *syncer) sealTable(table control.Table, nodeKey []byte) (schema.Sealed, error) {
	encoded, err := json.Marshal(table)
	if err != nil {
		return schema.Sealed{}, err
	}
	if len(encoded) > maxTableSize {
		return schema.Sealed{}, fmt.Errorf("it exceeds %d MiB; supply a wildcard certificate or use fewer host names", maxTableSize>>20)
	}
	info := pki.SealInfo(y.mesh, table.Node, pki.KeyFingerprint(nodeKey), schema.IngressModule, "table", strconv.FormatInt(table.Version, 10))
	return pki.Seal(nodeKey, info, encoded)
}
