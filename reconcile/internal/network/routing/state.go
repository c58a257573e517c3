package routing

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/network/ingress/access"
	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// meshState is a snapshot of everything that determines routing tables and certificate orders, without private keys.
type meshState struct {
	now          time.Time
	routes       []control.MeshRoute // sorted by host and path
	passwords    []control.Password  // without their hashes
	conditions   []api.RouteCondition
	ingresses    []ingress
	exposed      map[string]string // the host names of the exposed services
	controllers  []controller      // empty unless a service is exposed, or an ingress passes connections to them
	certificates map[certificateKey]certificate
	supplied     []certificate // the last to expire comes first
	account      account
	orders       map[string]order // by host or wildcard name
	starting     []string         // hosts whose module was just assigned to a node that has no ingress yet
	superseded   []string         // see [control.Table.Superseded]
	digest       string           // identifies the contents of the routing table
}

func readState(ctx context.Context, q extension.Queryer) (*meshState, error) {
	s := &meshState{certificates: map[certificateKey]certificate{}, orders: map[string]order{}}
	for _, read := range []func(context.Context, extension.Queryer) error{
		s.readRoutes, s.readRetainedRoutes, s.readExposed, s.readPasswords, s.readConditions,
		s.readIngresses, s.readSuperseded, s.readCertificates, s.readOrders,
	} {
		if err := read(ctx, q); err != nil {
			return nil, fmt.Errorf("read routes and certificates: %w", err)
		}
	}
	// The clock is read last, so that a renewal that was just requested is already due.
	if err := q.QueryRow(ctx, `SELECT mesh.mesh_now()`).Scan(&s.now); err != nil {
		return nil, fmt.Errorf("read the database's clock: %w", err)
	}
	encoded, err := json.Marshal(s.table(nil))
	for _, i := range s.ingresses {
		if i.publicAddress != "" || i.remote { // each ingress then gets other addresses of its peers
			encoded = fmt.Appendln(encoded, i.node, s.peersOf(i))
		}
	}
	s.digest = schema.Digest(encoded)
	return s, err
}

func (s *meshState) readRoutes(ctx context.Context, q extension.Queryer) error {
	rows, err := q.Query(ctx, `
SELECT module, (array_agg(route ORDER BY removed_in DESC NULLS FIRST, route->>'password-id' NULLS LAST, node))[1], array_agg(node ORDER BY node),
  bool_and(stopped)
FROM mesh.routes GROUP BY host, path, module ORDER BY host, path, module`)
	if err != nil {
		return err
	}
	s.routes, err = pgx.CollectRows(rows, func(row pgx.CollectableRow) (r control.MeshRoute, err error) {
		err = row.Scan(&r.Module, &r.Route, &r.Nodes, &r.Stopped)
		return r, err
	})
	return err
}

// readRetainedRoutes adds the routes of the stopped modules that have no node.
func (s *meshState) readRetainedRoutes(ctx context.Context, q extension.Queryer) error {
	retained, err := inventory.RetainedRoutes(ctx, q)
	if err != nil {
		return err
	}
	if len(retained) == 0 {
		return nil
	}
	for module, routes := range retained {
		for _, route := range routes {
			s.routes = append(s.routes, control.MeshRoute{Module: module, Route: control.Route(route), Nodes: []string{}, Stopped: true})
		}
	}
	compare := func(a, b control.MeshRoute) int {
		return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(schema.Route(a.Route).Prefix(), schema.Route(b.Route).Prefix()), cmp.Compare(a.Module, b.Module))
	}
	slices.SortStableFunc(s.routes, compare) // a pushed route precedes its retained twin, which is then dropped
	s.routes = slices.CompactFunc(s.routes, func(a, b control.MeshRoute) bool { return compare(a, b) == 0 })
	return nil
}

// readSuperseded includes nodes that have been forgotten. It leaves out reachable ones, or every move would change the table twice.
func (s *meshState) readSuperseded(ctx context.Context, q extension.Queryer) error {
	return q.QueryRow(ctx, `
SELECT ARRAY(
  SELECT DISTINCT node FROM mesh.vacated_nodes v LEFT JOIN mesh.reports r USING (node)
  WHERE NOT confirmed AND (r.node IS NULL OR (received_at < mesh.mesh_now() - $1::interval
    AND EXISTS (SELECT FROM mesh.declarations d WHERE d.node = v.node AND pushed_at >= vacated_at)))
  ORDER BY 1)`, api.UnreachableAfter).Scan(&s.superseded)
}

func (s *meshState) hosts() []string {
	hosts := make([]string, len(s.routes))
	for i, route := range s.routes {
		hosts[i] = route.Host
	}
	return slices.Compact(hosts)
}

// certificateFor returns the unexpired certificate to serve for host: a supplied one, or else one from ACME, or else
// the mesh's own. It returns the zero value if there is none.
func (s *meshState) certificateFor(host string) certificate {
	wildcard := wildcardOf(host)
	for _, c := range s.supplied {
		if s.now.Before(c.expires) && (slices.Contains(c.hosts, host) || slices.Contains(c.hosts, wildcard)) {
			return c
		}
	}
	// After a change of the DNS provider or the domain, the other kind of ACME certificate serves until the new one arrives.
	for _, name := range []string{s.account.orderName(host), host, wildcard} {
		if c := s.certificates[certificateKey{api.CertificateFromACME, name}]; s.now.Before(c.expires) && (name == host || !s.account.excepts(host)) {
			return c
		}
	}
	if c := s.certificates[certificateKey{api.CertificateFromMesh, host}]; s.now.Before(c.expires) {
		return c
	}
	return certificate{}
}

// served returns the certificates in use, each with only the hosts for which it was chosen.
func (s *meshState) served() []certificate {
	byID := map[string]certificate{}
	for _, host := range s.hosts() {
		if c := s.certificateFor(host); c.id != "" {
			c.hosts = slices.Concat(byID[c.id].hosts, []string{host})
			byID[c.id] = c
		}
	}
	return slices.SortedFunc(maps.Values(byID), func(a, b certificate) int { return strings.Compare(a.hosts[0], b.hosts[0]) })
}

// table returns the routing table without a node and version. keys holds private keys by certificate ID, and hashes by salt.
func (s *meshState) table(keys map[string]string) control.Table {
	identity := s.certificates[peerIdentity]
	table := control.Table{
		Routes: s.routes, Superseded: s.superseded,
		PeerCA: s.certificates[peerCA].chain, Identity: control.Certificate{Chain: identity.chain, Key: keys[identity.id]},
	}
	if s.account.settings != nil {
		table.ACMEThumbprint = s.account.thumbprint
	}
	for _, p := range s.passwords {
		p.Hash = keys[p.Salt]
		table.Passwords = append(table.Passwords, p)
	}
	for _, c := range s.conditions {
		table.Conditions = append(table.Conditions, access.Condition{ID: c.ID, From: c.From, Auth: (*access.ForwardAuth)(c.Auth)})
	}
	table.Peers = s.peersOf(ingress{})
	s.addControllers(&table)
	for _, c := range s.served() {
		table.Certificates = append(table.Certificates, control.Certificate{Hosts: c.hosts, Chain: c.chain, Key: keys[c.id]})
	}
	return table
}
