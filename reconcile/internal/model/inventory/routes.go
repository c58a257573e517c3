package inventory

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/hostnames"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
	"github.com/mesh-control/mesh/schema"
)

// routedModulesSQL selects the modules that have a route, and therefore require the ingress.
const routedModulesSQL = `SELECT module FROM mesh.placed_manifests WHERE document @? '$.resources[*].routes'`

// declaredRoutesSQL defines the CTE "declared" from the list of declaredRoute in $1.
const declaredRoutesSQL = `
WITH declared (module, host, path, route) AS (
  SELECT r->>'Module', r->>'Host', r->>'Path', r->'Route' FROM jsonb_array_elements($1) r)`

type declaredRoute struct {
	compose.RouteClaim
	Container string
	Route     schema.Route
	Manifest  string `json:",omitempty"` // its digest, if the route is protected
}

// RecordRoutes stores the routes of a declaration that is being pushed, which gives their host names to their modules.
// It returns an [api.Error] if another module has taken one since the declaration was composed. Routes that the
// declaration drops remain until [ReleaseRoutes], because the node may roll back to them.
//
// A stopped module keeps the routes that it had, and takes them along to another node.
func RecordRoutes(ctx context.Context, tx pgx.Tx, pushed schema.Declaration) error {
	return RecordRoutesOfPartners(ctx, tx, pushed, nil)
}

// RecordRoutesOfPartners is like [RecordRoutes], but lets a module take a host name from its partner in the same push.
func RecordRoutesOfPartners(ctx context.Context, tx pgx.Tx, pushed schema.Declaration, partners hostnames.Partners) error {
	routes, seen := []declaredRoute{}, map[compose.RouteClaim]bool{}
	for _, resource := range pushed.Resources {
		for _, route := range resource.Routes {
			claim := compose.RouteClaim{Module: schema.ModuleOf(resource.ID), Host: route.Host, Path: route.Prefix()}
			if !seen[claim] { // the copies of a container have the same routes
				declared := declaredRoute{RouteClaim: claim, Container: path.Base(copies.First(resource)), Route: route}
				if route.PasswordID != "" {
					declared.Manifest = pushed.Modules[claim.Module]
				}
				routes = append(routes, declared)
				seen[claim] = true
			}
		}
	}
	idle := modulesWithoutContainers(pushed)
	unchanged, err := servesExactly(ctx, tx, pushed.Node, routes)
	if err != nil {
		return err
	}
	if !unchanged {
		if err := claimNewRoutes(ctx, tx, pushed.Node, routes, partners); err != nil {
			return err
		}
		if err := replaceRoutes(ctx, tx, pushed, routes, idle); err != nil {
			return err
		}
	}
	if err := recordProtections(ctx, tx, routes); err != nil {
		return err
	}
	return work.QueueExec(ctx, tx, "keep the routes of the stopped modules on node "+pushed.Node, `
WITH idle AS (`+routedModulesSQL+` AND module = ANY($2)),
retained AS (UPDATE mesh.routes SET stopped = true WHERE node = $1 AND removed_in IS NULL AND NOT stopped AND module IN (SELECT module FROM idle))
INSERT INTO mesh.routes (node, module, host, path, route, stopped) SELECT $1, module, host, path, route, true FROM (
  SELECT module, host, path, route FROM mesh.routes WHERE module = ANY($2) AND node <> $1 AND stopped
  UNION ALL SELECT module, host, path, route FROM mesh.retained_routes) elsewhere
WHERE module IN (SELECT module FROM idle) ON CONFLICT DO NOTHING`, pushed.Node, idle)
}

// servesExactly reports whether a node has just these routes, and none that is stopped. That is so for most declarations.
func servesExactly(ctx context.Context, tx pgx.Tx, node string, routes []declaredRoute) (bool, error) {
	rows, err := tx.Query(ctx, `SELECT module, route, stopped FROM mesh.routes WHERE node = $1 AND removed_in IS NULL`, node)
	if err != nil {
		return false, fmt.Errorf("read the routes of node %s: %w", node, err)
	}
	type storedRoute struct {
		Module  string
		Route   schema.Route
		Stopped bool
	}
	stored, err := pgx.CollectRows(rows, pgx.RowToStructByPos[storedRoute])
	if err != nil {
		return false, fmt.Errorf("read the routes of node %s: %w", node, err)
	}
	isNew := func(r declaredRoute) bool {
		return !slices.Contains(stored, storedRoute{Module: r.Module, Route: r.Route})
	}
	return len(stored) == len(routes) && !slices.ContainsFunc(routes, isNew), nil
}

// replaceRoutes stores a node's declared routes, and marks the others as dropped unless their module is stopped.
func replaceRoutes(ctx context.Context, tx pgx.Tx, pushed schema.Declaration, routes []declaredRoute, idle []string) error {
	return work.QueueExec(ctx, tx, "store the routes of node "+pushed.Node, declaredRoutesSQL+`,
removed AS (
  UPDATE mesh.routes SET removed_in = $3
  WHERE node = $2 AND removed_in IS NULL AND (module, host, path) NOT IN (SELECT module, host, path FROM declared)
    AND module NOT IN (`+routedModulesSQL+` AND module = ANY($4)))
INSERT INTO mesh.routes AS r (node, module, host, path, route) SELECT $2, module, host, path, route FROM declared
ON CONFLICT (node, module, host, path) DO UPDATE SET route = excluded.route, removed_in = NULL, stopped = false
WHERE r.route <> excluded.route OR r.removed_in IS NOT NULL OR r.stopped`, routes, pushed.Node, pushed.Generation, idle)
}

// retainRoutes reserves the host names of a module that has just been stopped, until it starts.
func retainRoutes(ctx context.Context, tx pgx.Tx, module string) error {
	return store.Exec(ctx, tx, "retain the routes of module "+module, `
INSERT INTO mesh.retained_routes SELECT module, host, path, route FROM mesh.routes WHERE module = $1 AND removed_in IS NULL
ORDER BY route->>'password-id' NULLS LAST, node ON CONFLICT DO NOTHING`, module)
}

// RetainedRoutes returns the routes of the stopped modules, including those without a node.
func RetainedRoutes(ctx context.Context, q Queryer) (byModule map[string][]schema.Route, _ error) {
	return store.Value[map[string][]schema.Route](ctx, q, "list the routes of stopped modules", `
SELECT jsonb_object_agg(module, list) FROM (SELECT module, jsonb_agg(route) AS list FROM mesh.retained_routes GROUP BY module) m`)
}

// modulesWithoutContainers finds stopped modules by the declaration. [Stopped] omits one whose start still runs its release job.
func modulesWithoutContainers(d schema.Declaration) []string {
	modules := maps.Clone(d.Modules)
	for _, resource := range d.Resources {
		if resource.Type == schema.TypeContainer {
			delete(modules, schema.ModuleOf(resource.ID))
		}
	}
	return slices.Collect(maps.Keys(modules))
}

// claimNewRoutes locks the host names of the routes that no node has yet, checks that they are available, and stores the
// default ones.
func claimNewRoutes(ctx context.Context, tx pgx.Tx, node string, routes []declaredRoute, partners hostnames.Partners) error {
	if len(routes) == 0 {
		return nil
	}
	locked, err := tx.Exec(ctx, declaredRoutesSQL+`
SELECT pg_advisory_xact_lock(hashtext('host name'), hashtext(host)) FROM declared d
WHERE NOT EXISTS (SELECT FROM mesh.routes r WHERE (r.module, r.host, r.path) = (d.module, d.host, d.path)) ORDER BY host`, routes)
	if err != nil {
		return fmt.Errorf("lock the host names of node %s: %w", node, err)
	}
	if locked.RowsAffected() == 0 {
		return nil
	}
	mesh, err := MeshOf(ctx, tx, node)
	if err != nil {
		return err
	}
	for _, route := range routes {
		taken, err := checkPushedClaim(ctx, tx, mesh, route.RouteClaim, partners[route.Module])
		if err != nil {
			return err
		}
		if taken != nil {
			return routeError(*taken)
		}
	}
	return storeDefaultHosts(ctx, tx, mesh, node, routes)
}

// checkAssignedRoutes refuses an assignment with an invalid route or another module's host name.
func checkAssignedRoutes(ctx context.Context, q Queryer, mesh compose.Mesh, manifest compose.Manifest, a api.Assignment) error {
	blocked, err := checkRoutesWithHandovers(ctx, q, mesh, compose.Assignment{Module: a.Module, Node: a.Node, Settings: a.Settings, Pinned: &manifest})
	if err != nil {
		return err
	}
	if len(blocked) > 0 {
		return routeError(blocked[0])
	}
	return nil
}

// CheckRoutes returns an [api.Error] if an assignment of the modules has an invalid route or another module's host
// name, even one that has not been pushed yet.
func CheckRoutes(ctx context.Context, q Queryer, modules ...string) error {
	var routed bool
	if err := q.QueryRow(ctx, `SELECT EXISTS (`+routedModulesSQL+` AND module = ANY($1))`, modules).Scan(&routed); err != nil || !routed {
		return err
	}
	mesh, err := Mesh(ctx, q)
	if err != nil {
		return err
	}
	if blocked := checkTogetherWithHandovers(mesh, modules); len(blocked) > 0 {
		return routeError(blocked[0])
	}
	return nil
}

func routeError(b api.Blocked) error {
	return &api.Error{Code: api.CodeConflict, Message: "module " + b.Module + ": " + b.Message, Remedy: b.Remedy}
}

// ReleaseRoutes deletes the dropped routes that a node no longer serves according to its report, and reports whether
// there were any.
func ReleaseRoutes(ctx context.Context, tx pgx.Tx, report schema.Report) (bool, error) {
	finished, rolledBack := report.Applied, []string{}
	if report.Outcome != "" && report.Refused == 0 && len(report.Resources) > 0 {
		finished = report.Seen
	}
	for _, id := range report.Failures().RolledBack {
		rolledBack = append(rolledBack, schema.ModuleOf(id))
	}
	deleted, err := tx.Exec(ctx, `
DELETE FROM mesh.routes WHERE node = $1 AND module <> ALL($3)
  AND (removed_in <= $2 OR removed_in <= $4 AND $5::jsonb->module->>'outcome' = 'applied')`,
		report.Node, finished, rolledBack, report.Seen, report.Inventory[schema.InventoryModules])
	if err != nil {
		return false, fmt.Errorf("release the old routes of node %s: %w", report.Node, err)
	}
	return deleted.RowsAffected() > 0, nil
}

// ReleaseRoutesOfSilentNodes deletes the dropped routes of nodes that have stopped reporting.
func ReleaseRoutesOfSilentNodes(ctx context.Context, tx pgx.Tx) error {
	return store.Exec(ctx, tx, "release the old routes of silent nodes", `
DELETE FROM mesh.routes WHERE removed_in IS NOT NULL
  AND node NOT IN (SELECT node FROM mesh.reports WHERE received_at > mesh.mesh_now() - $1::interval)`, api.SilentAfter)
}

// InvalidateRouted schedules new declarations for the nodes that are assigned a module with routes.
func InvalidateRouted(ctx context.Context, c *extension.Context, tx pgx.Tx) error {
	return scheduleRecomposeByQuery(ctx, c, tx, `SELECT DISTINCT node FROM mesh.assignments WHERE module IN (`+routedModulesSQL+`)`)
}

// ShareHost replaces the list of modules that may use a host name.
func ShareHost(ctx context.Context, c *extension.Context, tx pgx.Tx, in api.SharedHost) error {
	err := schema.CheckHostName(in.Host)
	if err != nil {
		return invalidInputError("%v", err)
	}
	for _, module := range in.Modules {
		if !namePattern.MatchString(module) {
			return invalidInputError("module name %q must match %s", module, namePattern)
		}
	}
	if len(in.Modules) == 0 {
		_, err = tx.Exec(ctx, `DELETE FROM mesh.shared_hosts WHERE host = $1`, in.Host)
	} else {
		_, err = tx.Exec(ctx, `INSERT INTO mesh.shared_hosts (host, modules) VALUES ($1, $2) ON CONFLICT (host) DO UPDATE SET modules = $2`,
			in.Host, slices.Compact(slices.Sorted(slices.Values(in.Modules))))
	}
	if err != nil {
		return fmt.Errorf("share host name %s: %w", in.Host, err)
	}
	return InvalidateRouted(ctx, c, tx)
}

// SharedHosts lists the shared host names in alphabetical order.
func SharedHosts(ctx context.Context, q Queryer) ([]api.SharedHost, error) {
	return store.Rows(ctx, q, pgx.RowToStructByPos[api.SharedHost], "list shared host names",
		`SELECT host, modules FROM mesh.shared_hosts ORDER BY host`)
}

func addHostNamesAndPasswords(ctx context.Context, q Queryer, mesh *compose.Mesh) error {
	err := q.QueryRow(ctx, `
SELECT (`+passwordsSQL+`), (`+protectionsSQL+`),
  jsonb_object_agg(host, jsonb_build_object('Claims', claims, 'SharedWith', modules)) FROM (
  SELECT host, jsonb_agg(DISTINCT jsonb_build_object('Module', module, 'Host', host, 'Path', path)) AS claims
  FROM (SELECT module, host, path FROM mesh.routes UNION SELECT module, host, path FROM mesh.retained_routes) claimed
  GROUP BY host) pushed FULL JOIN mesh.shared_hosts USING (host)`).Scan(&mesh.Passwords, &mesh.Protections, &mesh.HostNames)
	if err != nil {
		return fmt.Errorf("list the owners and passwords of host names: %w", err)
	}
	return nil
}
