package inventory

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/network/failover"
	"github.com/mesh-control/mesh/internal/network/firewall"
	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/ipscope"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/admission"
	"github.com/mesh-control/mesh/schema"
)

const (
	workAdmission     = "inventory.admission"
	admissionInterval = 30 * time.Second
	policyLifetime    = 10 * time.Minute // how long a policy waits for a host to connect
	lookupTimeout     = 3 * time.Second
)

// accessState is everything that the hosts' policies depend on. Package admission explains the exchange.
type accessState struct {
	common  admission.Policy // without Admitted
	allowed []netip.Prefix
	nodes   []nodeAccess
}

type nodeAccess struct {
	compose.Node
	status     *admission.Status // nil for an older host
	source     string
	hasServers bool // a module with internal ports is assigned to it
	resolved   []string
	// brokerSource is the local address of the host's connection to the broker, which older hosts report too.
	brokerSource        string
	sentDigest, command string
	unconfirmed         bool // it has reported well after the policy was sent
}

func arePortsClosed(ctx context.Context, q Queryer) (closed bool, _ error) {
	return store.Value[bool](ctx, q, "read whether the internal ports are closed", `SELECT NOT EXISTS (SELECT FROM mesh.open_ports)`)
}

func (i *Inventory) readAccess(ctx context.Context, tx pgx.Tx) (s accessState, err error) {
	if s.common.Closed, err = arePortsClosed(ctx, tx); err != nil {
		return s, err
	}
	if own := i.config.Joining.Controller; own != "" {
		token, err := i.newToken(ctx, tx, "", nil)
		if err != nil {
			return s, err
		}
		s.common.Fingerprint, s.common.Controllers = token.Fingerprint, failover.Addresses(own, token.Addresses)
		slices.Sort(s.common.Controllers) // replicated controllers must compute the same digest
	}
	if err := tx.QueryRow(ctx, `SELECT ARRAY(SELECT network FROM mesh.allowed_sources ORDER BY network)`).Scan(&s.allowed); err != nil {
		return s, fmt.Errorf("list the allowed addresses: %w", err)
	}
	rows, _ := tx.Query(ctx, `
SELECT n.name, n.address, n.public_address, n.remote, r.body->'inventory'->$1, coalesce(r.body->'inventory'->$2->>'address', ''),
  coalesce(a.source, ''), a.resolved, coalesce(a.sent_digest, ''), coalesce(a.command, ''), (r.received_at > a.sent_at + interval '5 seconds') IS TRUE,
  n.name IN (SELECT node FROM mesh.assignments WHERE module = ANY($3)), n.number, `+privateRangeSQL+`
FROM mesh.nodes n LEFT JOIN mesh.reports r ON r.node = n.name LEFT JOIN mesh.admissions a ON a.node = n.name ORDER BY n.name`,
		admission.InventoryKey, schema.InventoryMachine, ownmodules.InternalPorts.Modules())
	s.nodes, err = pgx.CollectRows(rows, func(row pgx.CollectableRow) (n nodeAccess, err error) {
		var status []byte
		err = row.Scan(&n.Name, &n.Address, &n.PublicAddress, &n.Remote, &status, &n.brokerSource, &n.source, &n.resolved, &n.sentDigest, &n.command,
			&n.unconfirmed, &n.hasServers, &n.Number, &n.PrivateRange)
		if json.Unmarshal(status, &n.status) != nil { // one node's malformed report must not lock out the others
			n.status = nil
		}
		return n, err
	})
	if err != nil {
		return s, fmt.Errorf("read the nodes' source addresses: %w", err)
	}
	return s, nil
}

// sources returns the addresses from which a node may connect to a server. If it uses the server's public address, its private ones are
// left out: in the server's network they may belong to other machines.
func (n nodeAccess) sources(server compose.Node) (sources []netip.Prefix) {
	local := parseAddresses(n.Address, n.brokerSource)
	if n.status != nil && len(n.status.Addresses) > 0 { // the recorded address may have passed to another machine
		local = append(parseAddresses(n.brokerSource), n.status.Addresses[:min(len(n.status.Addresses), admission.MaxAddresses)]...)
	}
	observed := parseAddresses(n.source)
	usesPublic := server.AddressFrom(n.Node) != server.Address || slices.ContainsFunc(parseAddresses(server.Address), ipscope.IsPublic)
	if usesPublic && n.Name != server.Name {
		if server.Remote && !n.Remote { // the controller has seen its local address
			local, observed = append(local, observed...), nil
		}
		isTunnel := func(a netip.Addr) bool {
			return n.PrivateRange.Contains(a) && a == compose.PrivateAddress(n.PrivateRange, n.Number)
		}
		local = slices.DeleteFunc(local, func(a netip.Addr) bool { return !ipscope.IsPublic(a) && !isTunnel(a) })
	}
	for _, address := range slices.Concat(local, observed, parseAddresses(n.PublicAddress), parseAddresses(n.resolved...)) {
		if address.IsGlobalUnicast() {
			sources = append(sources, firewall.Single(address))
		}
	}
	return firewall.Disjoint(sources)
}

// parseAddresses skips host names.
func parseAddresses(texts ...string) (addresses []netip.Addr) {
	for _, text := range texts {
		if address, err := netip.ParseAddr(text); err == nil {
			addresses = append(addresses, address)
		}
	}
	return addresses
}

// outdatedPolicy returns the policy that a node's host needs, if it has reported another.
func (s accessState) outdatedPolicy(server nodeAccess) (_ admission.Policy, outdated bool) {
	policy := s.common
	if server.status == nil || server.status.LocalOnly {
		return policy, false
	}
	if server.status.Serves { // also for open ports, because nodes may depend on the rules that let them through ufw
		admitted := slices.Clone(s.allowed)
		for _, client := range s.nodes {
			admitted = append(admitted, client.sources(server.Node)...)
		}
		policy.Admitted = firewall.Disjoint(admitted)
	}
	return policy, policy.Digest() != server.status.Digest
}

func enqueueAdmission(ctx context.Context, c *extension.Context, tx pgx.Tx) error {
	return c.Work.Enqueue(ctx, tx, workAdmission, "all", time.Time{})
}

// recordAdmissionStatus schedules syncAdmission when a host's status has changed.
func recordAdmissionStatus(ctx context.Context, c *extension.Context, tx pgx.Tx, report schema.Report) error {
	status := report.Inventory[admission.InventoryKey]
	if status == nil {
		return nil
	}
	changed, err := tx.Exec(ctx, `
INSERT INTO mesh.admissions AS a (node, status) VALUES ($1, $2)
ON CONFLICT (node) DO UPDATE SET status = $2, sent_digest = '' WHERE a.status IS DISTINCT FROM $2`, report.Node, status)
	if err != nil {
		return fmt.Errorf("store the admission status of node %s: %w", report.Node, err)
	}
	if changed.RowsAffected() == 0 {
		return nil
	}
	return enqueueAdmission(ctx, c, tx)
}

// syncAdmission sends the hosts their policies. It looks up host names afterwards, so that slow DNS does not delay a join.
func (i *Inventory) syncAdmission(ctx context.Context, run *extension.Run, _ string) (string, error) {
	var s accessState
	err := run.Tx(ctx, func(tx pgx.Tx) (err error) {
		if s, err = i.readAccess(ctx, tx); err != nil {
			return err
		}
		return s.closeUpgradedPorts(ctx, tx)
	})
	if err != nil {
		return "", err
	}
	for _, n := range s.nodes {
		if policy, outdated := s.outdatedPolicy(n); outdated && (n.unconfirmed || n.sentDigest != policy.Digest()) {
			err = errors.Join(err, run.Tx(ctx, func(tx pgx.Tx) error { return sendPolicy(ctx, run.Context, tx, n, policy) }))
		}
	}
	if slices.ContainsFunc(s.nodes, func(n nodeAccess) bool { return n.status != nil && n.status.Serves }) {
		err = errors.Join(err, resolvePublicNames(ctx, run, s.nodes))
	}
	return extension.Done, err
}

// closeUpgradedPorts closes the ports that have been open since before they could be closed, unless that could disconnect a node.
func (s *accessState) closeUpgradedPorts(ctx context.Context, tx pgx.Tx) error {
	if s.common.Closed || len(s.nodesWithUnknownSource()) > 0 {
		return nil
	}
	deleted, err := tx.Exec(ctx, `DELETE FROM mesh.open_ports WHERE until_confirmed`)
	if err != nil {
		return fmt.Errorf("close the internal ports of the upgraded mesh: %w", err)
	}
	s.common.Closed = deleted.RowsAffected() > 0
	return nil
}

// sendPolicy replaces any policy that is still queued for the node.
func sendPolicy(ctx context.Context, c *extension.Context, tx pgx.Tx, n nodeAccess, policy admission.Policy) error {
	// Lock the node first, as its reports do.
	if _, err := tx.Exec(ctx, `SELECT FROM mesh.nodes WHERE name = $1 FOR NO KEY UPDATE`, n.Name); err != nil {
		return fmt.Errorf("lock node %s: %w", n.Name, err)
	}
	if err := c.Commands.Cancel(ctx, tx, n.command); err != nil {
		return err
	}
	now := c.Clock.Now()
	policy.Version = max(n.status.Version+1, now.UnixMilli())
	id, err := c.Commands.Enqueue(ctx, tx, extension.Command{
		Node: n.Name, Kind: admission.Update.Name, Payload: policy, By: "extension internal-ports", NotAfter: now.Add(policyLifetime),
	})
	if err != nil {
		return err
	}
	return store.Exec(ctx, tx, "record the admission policy of node "+n.Name,
		`UPDATE mesh.admissions SET sent_digest = $2, command = $3, sent_at = mesh.mesh_now() WHERE node = $1`, n.Name, policy.Digest(), id)
}

// resolvePublicNames stores the addresses of the nodes' public host names.
func resolvePublicNames(ctx context.Context, run *extension.Run, nodes []nodeAccess) (err error) {
	resolved := make([][]string, len(nodes))
	var lookups sync.WaitGroup
	for i, n := range nodes {
		if n.PublicAddress != "" && parseAddresses(n.PublicAddress) == nil {
			lookups.Go(func() { resolved[i] = n.resolve(ctx) })
		}
	}
	lookups.Wait()
	for i, n := range nodes {
		if slices.Equal(resolved[i], n.resolved) {
			continue
		}
		err = errors.Join(err, run.Tx(ctx, func(tx pgx.Tx) error {
			_, err := tx.Exec(ctx, `
INSERT INTO mesh.admissions (node, resolved) VALUES ($1, coalesce($2::text[], '{}')) ON CONFLICT (node) DO UPDATE SET resolved = excluded.resolved`,
				n.Name, resolved[i])
			if err != nil {
				return fmt.Errorf("store the public addresses of node %s: %w", n.Name, err)
			}
			return enqueueAdmission(ctx, run.Context, tx)
		}))
	}
	return err
}

// resolve returns the previous addresses if the lookup fails, so that an outage of DNS disconnects no node.
func (n nodeAccess) resolve(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	found, err := net.DefaultResolver.LookupHost(ctx, n.PublicAddress)
	if err != nil {
		return n.resolved
	}
	slices.Sort(found)
	return found[:min(len(found), admission.MaxAddresses)]
}
