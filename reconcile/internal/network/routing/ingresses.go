package routing

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// unreachableAfter is how long a node may leave a table unanswered before deploys stop waiting for it.
const unreachableAfter = 15 * time.Second

// ingress is a row of mesh.ingresses, with its node's details.
type ingress struct {
	node, address                string
	publicAddress                string
	listenAddress                string // the node's address, unless the ingress listens only on another
	remote                       bool
	port                         int
	publicPort                   int // differs from port behind a proxy on the node
	sealingKey                   []byte
	reportedVersion, sentVersion int64
	sentDigest, command          string
	sentAt, confirmedAt          time.Time
	answered                     bool // the node has reported since the last table was sent
	reachable                    bool
}

func (i ingress) httpsAt(host string) string { return joinAddress(host, i.port) }

func joinAddress(host string, port int) string {
	if host == "" {
		return ""
	}
	return net.JoinHostPort(host, strconv.Itoa(port))
}

func (i ingress) addresses() compose.Node {
	return compose.Node{Name: i.node, Address: i.address, PublicAddress: i.publicAddress, Remote: i.remote}
}

// peersOf returns the ingresses and exposed controllers, at the addresses at which an ingress reaches them.
func (s *meshState) peersOf(from ingress) (peers []control.Peer) {
	for _, i := range s.ingresses {
		peers = append(peers, control.Peer{Node: i.node, Address: i.httpsAt(i.addresses().AddressFrom(from.addresses()))})
	}
	for _, c := range s.controllers {
		peers = append(peers, control.Peer{Node: control.ControllerPeer(c.node), Address: c.addressFrom(from)})
	}
	return peers
}

// isCurrent reports whether an ingress has confirmed the present routing table.
func (s *meshState) isCurrent(i ingress) bool {
	return i.sentDigest == s.digest && i.reportedVersion == i.sentVersion
}

// isStuck reports whether an ingress has been out of date for longer than delivery can explain.
func (s *meshState) isStuck(i ingress) bool {
	return !s.isCurrent(i) && s.now.Sub(i.confirmedAt) > api.SilentAfter
}

func (s *meshState) readIngresses(ctx context.Context, q extension.Queryer) error {
	rows, err := q.Query(ctx, `
SELECT i.node, n.address, n.public_address, n.remote, i.port, coalesce(nullif((a.settings->>'public-port')::int, 0), i.port),
  coalesce(nullif(nullif(a.settings->>'listen-address', ''), '0.0.0.0'), n.address),
  n.sealing_key, i.reported_version, i.sent_version, i.sent_digest, i.command, i.sent_at, i.confirmed_at,
  i.unanswered_since IS NULL,
  coalesce(i.unanswered_since > mesh.mesh_now() - $1::interval, true) AND coalesce(r.received_at > mesh.mesh_now() - $2::interval, false)
FROM mesh.ingresses i JOIN mesh.nodes n ON n.name = i.node LEFT JOIN mesh.reports r ON r.node = i.node
  LEFT JOIN mesh.assignments a ON a.node = i.node AND a.module = $3
ORDER BY i.node`,
		unreachableAfter, api.SilentAfter, schema.IngressModule)
	if err != nil {
		return err
	}
	s.ingresses, err = pgx.CollectRows(rows, func(row pgx.CollectableRow) (i ingress, err error) {
		err = row.Scan(&i.node, &i.address, &i.publicAddress, &i.remote, &i.port, &i.publicPort, &i.listenAddress,
			&i.sealingKey, &i.reportedVersion, &i.sentVersion, &i.sentDigest, &i.command,
			&i.sentAt, &i.confirmedAt, &i.answered, &i.reachable)
		return i, err
	})
	return err
}

// recordReport updates a node's routes and ingress from its report, and schedules a sync if the table may be affected.
func recordReport(ctx context.Context, c *extension.Context, tx pgx.Tx, report schema.Report) error {
	released, err := inventory.ReleaseRoutes(ctx, tx, report)
	if err != nil {
		return err
	}
	changed, err := recordIngress(ctx, tx, report)
	if err != nil {
		return fmt.Errorf("store the ingress status of node %s: %w", report.Node, err)
	}
	if !released && !changed {
		return nil
	}
	return enqueueSync(ctx, c, tx)
}

func recordIngress(ctx context.Context, tx pgx.Tx, report schema.Report) (changed bool, err error) {
	encoded, present := report.Inventory[schema.InventoryIngress]
	if !present {
		deleted, err := tx.Exec(ctx, `DELETE FROM mesh.ingresses WHERE node = $1`, report.Node)
		return deleted.RowsAffected() > 0, err
	}
	var status schema.IngressStatus
	if err := json.Unmarshal(encoded, &status); err != nil {
		return false, err
	}
	// An ingress receives the private keys of all routes, so the node's word is not enough: it must have been pushed one.
	err = tx.QueryRow(ctx, `
WITH previous AS (SELECT port, generation, reported_version, sent_version FROM mesh.ingresses WHERE node = $1),
pushed AS (SELECT body FROM mesh.declarations WHERE node = $1 ORDER BY epoch DESC, generation DESC LIMIT 1),
allowed AS (SELECT FROM pushed WHERE body->'modules' ? $5),
removed AS (DELETE FROM mesh.ingresses WHERE node = $1 AND NOT EXISTS (SELECT FROM allowed)),
stored AS (
  INSERT INTO mesh.ingresses AS i (node, port, generation, reported_version) SELECT $1, $2::int, $3::bigint, $4::bigint FROM allowed
  ON CONFLICT (node) DO UPDATE SET port = $2, generation = $3, reported_version = $4, unanswered_since = NULL,
    confirmed_at = CASE WHEN i.sent_version = $4 THEN mesh.mesh_now() ELSE i.confirmed_at END)
SELECT NOT EXISTS (SELECT FROM previous, allowed WHERE (port, generation, reported_version, sent_version) = ($2, $3, $4, $4))`,
		report.Node, status.Port, report.Seen, status.Table, schema.IngressModule).Scan(&changed)
	return changed, err
}

// forgetSentTables has every ingress sent a table after a restore, because the nodes may have later ones.
func forgetSentTables(ctx context.Context, _ *extension.Context, tx pgx.Tx, _ extension.Restore) error {
	_, err := tx.Exec(ctx, `UPDATE mesh.ingresses SET sent_digest = ''`)
	return err
}

// isAwaited reports whether an ingress is out of date and can be expected to catch up.
func (s *meshState) isAwaited(i ingress) bool { return i.reachable && !s.isCurrent(i) && !s.isStuck(i) }

func (s *meshState) ingressNodes(match func(ingress) bool) []string {
	nodes := []string{}
	for _, i := range s.ingresses {
		if match(i) {
			nodes = append(nodes, i.node)
		}
	}
	return nodes
}
