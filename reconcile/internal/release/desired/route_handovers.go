package desired

import (
	"context"
	"reflect"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/hostnames"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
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
		if err := delivery.StoreHandovers(ctx, tx, d.Node, handovers); err != nil {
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
