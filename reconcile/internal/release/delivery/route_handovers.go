package delivery

import (
	"context"
	"reflect"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/hostnames"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// routeContest lists the nodes whose desired state depends on whether other modules drop their routes. See package hostnames.
type routeContest []string

func readRouteContest(ctx context.Context, q inventory.Queryer) (routeContest, error) {
	return store.Value[[]string](ctx, q, "list the nodes that wait for a host name", `
SELECT ARRAY(SELECT node FROM mesh.node_state WHERE blocked <> '[]' AND blocked @> jsonb_build_array(jsonb_build_object('reason', $1::text))
  UNION SELECT node FROM mesh.route_handovers)`, compose.HostNameTaken)
}

// composeWithHandovers composes a node again if it holds a module back for a host name that another one drops.
func composeWithHandovers(
	ctx context.Context, tx pgx.Tx, mesh compose.Mesh, node string, composeFrom func(compose.Mesh) (compose.Output, []string, error),
) (compose.Output, []string, error) {
	out, stale, err := composeFrom(mesh)
	if err != nil {
		return out, nil, err
	}
	if !slices.ContainsFunc(out.Blocked, hostnames.IsTaken) {
		return out, stale, nil
	}
	all, err := inventory.Mesh(ctx, tx)
	if err != nil {
		return out, nil, err
	}
	takers := slices.DeleteFunc(slices.Clone(mesh.Assignments), func(a compose.Assignment) bool {
		return a.Node != node || !slices.ContainsFunc(out.Blocked, func(b api.Blocked) bool { return b.Module == a.Module && hostnames.IsTaken(b) })
	})
	all.HostNames = mesh.HostNames // with which the caller finds the handovers
	mesh.HostNames = hostnames.WithoutDropped(all, takers)
	if reflect.DeepEqual(mesh.HostNames, all.HostNames) {
		return out, stale, nil
	}
	out, more, err := composeFrom(mesh)
	return out, append(stale, more...), err
}

// record stores the handovers of a declaration that has yet to be stored, and returns the other nodes that its routes affect.
func (nodes routeContest) record(ctx context.Context, tx pgx.Tx, mesh compose.Mesh, d schema.Declaration) (stale []string, _ error) {
	if handovers := hostnames.FindHandovers(mesh, d.Resources); len(handovers) > 0 || slices.Contains(nodes, d.Node) {
		if err := storeHandovers(ctx, tx, d.Node, handovers); err != nil {
			return nil, err
		}
	}
	others := slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return node == d.Node })
	if len(others) == 0 {
		return nil, nil
	}
	affects, err := store.Value[bool](ctx, tx, "find the routes that node "+d.Node+" drops", `
SELECT NOT EXISTS (SELECT FROM mesh.node_state WHERE node = $1 AND hash = $2) AND EXISTS (
  SELECT FROM mesh.routes WHERE node = $1 AND (module IN (SELECT holder FROM mesh.route_handovers)
    OR (module, host, path) NOT IN (SELECT c->>'Module', c->>'Host', c->>'Path' FROM jsonb_array_elements($3) c)))`,
		d.Node, d.Hash, hostnames.Claims(d.Resources))
	if err != nil {
		return nil, err
	}
	if !affects {
		return nil, nil
	}
	return others, nil
}

func storeHandovers(ctx context.Context, tx pgx.Tx, node string, handovers []hostnames.Handover) error {
	err := work.QueueExec(ctx, tx, "delete the route handovers of node "+node, `DELETE FROM mesh.route_handovers WHERE node = $1`, node)
	if err != nil {
		return err
	}
	return work.QueueExec(ctx, tx, "store the route handovers of node "+node, `
INSERT INTO mesh.route_handovers
SELECT $1, h#>>'{Taker,Module}', h#>>'{Taker,Host}', h#>>'{Taker,Path}', h#>>'{Holder,Module}', h#>>'{Holder,Path}'
FROM jsonb_array_elements($2) h ON CONFLICT DO NOTHING`, node, handovers)
}

// readRouteMoves returns the handovers whose takers have not been pushed yet.
func readRouteMoves(ctx context.Context, q inventory.Queryer) ([]AddressMove, error) {
	return store.Rows(ctx, q, scanRouteMove, "list the host names that pass to other modules", `
SELECT h.holder, h.host, h.holder_path, array_agg(DISTINCT r.node), jsonb_build_object(h.module, array_agg(DISTINCT h.node))
FROM mesh.route_handovers h JOIN mesh.routes r ON (r.module, r.host, r.path) = (h.holder, h.host, h.holder_path)
WHERE NOT EXISTS (SELECT FROM mesh.routes own WHERE (own.module, own.host, own.path) = (h.module, h.host, h.path) AND own.removed_in IS NULL)
GROUP BY 1, 2, 3, h.module ORDER BY 1, 2, 3, h.module`)
}

func scanRouteMove(row pgx.CollectableRow) (move AddressMove, _ error) {
	err := row.Scan(&move.Provider, &move.route.Host, &move.route.Path, &move.Nodes, &move.Consumers)
	move.route.Module = move.Provider
	return move, err
}

// holdHandover holds back the taker of a route that stays on a node, and the holder if its taker is held back.
func (s pushScope) holdHandover(in pushInputs, move AddressMove, pushed []string, retry bool) error {
	holder, host := move.route.Module, move.route.Host
	obstacle, err := in.findHandoverObstacle(move, pushed, retry)
	if err != nil {
		return err
	}
	for taker, nodes := range move.Consumers {
		held, err := in.holdsBack(taker, nodes, retry)
		if err != nil {
			return err
		}
		switch {
		case !held && obstacle != "":
			s.linked[taker] = api.Blocked{
				Module: taker, Reason: compose.HostNameTaken, Message: "host name " + host + " belongs to " + holder + ", " + obstacle,
				Remedy: "push both modules with all nodes of " + holder + "; mesh why " + holder + " explains what holds it back",
			}
		case held && obstacle == "":
			s.linked[holder] = api.Blocked{
				Module: holder, Reason: awaitsSuccessor, Message: "it keeps " + host + ", because " + taker + ", which takes that name over, is held back",
				Remedy: "mesh why " + taker + "; to drop the name anyway: mesh deploy " + holder + ", or mesh rm " + holder,
			}
		}
	}
	return nil
}

// findHandoverObstacle explains why a push does not take a route from all of its holder's nodes, or returns "".
func (in pushInputs) findHandoverObstacle(move AddressMove, pushed []string, retry bool) (string, error) {
	hasRoute := func(resources []schema.Resource) bool {
		return slices.Contains(hostnames.Claims(resources), move.route)
	}
	var drops bool
	for _, node := range move.Nodes {
		stays := "which this push leaves serving it on " + node
		if in.composed[node] == nil || in.last[node].Suspended != "" || (pushed != nil && !slices.Contains(pushed, node)) {
			return stays, nil
		}
		c, err := in.choose(node, retry)
		if err != nil {
			return "", err
		}
		if hasRoute(c.next.ResourcesOf(move.Provider)) {
			return stays, nil
		}
		drops = drops || hasRoute(in.last[node].ResourcesOf(move.Provider))
	}
	if !drops {
		return "until " + move.Nodes[0] + " reports that it no longer serves the name", nil
	}
	return "", nil
}
