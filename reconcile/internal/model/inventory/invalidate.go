package inventory

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// providedSQL defines the CTE "provided": the services offered by any stored version of the modules in $1.
// Old versions are included because they may offer different services, and a node may be pinned to one or
// have just been unpinned.
const providedSQL = `WITH provided AS (
  SELECT p->>'name' AS name, p->>'scope' AS scope
  FROM mesh.manifest_documents, jsonb_array_elements(document->'provides') p WHERE module = ANY($1))
`

// consumersSQL selects the modules that require any of a set of provisions (named services). It ends in "IN
// ", so the caller must append a subquery that returns the provision names.
const consumersSQL = `SELECT module FROM mesh.placed_manifests, jsonb_array_elements(document->'requires') r WHERE r->>'name' IN `

// nodeListUsersSQL selects the modules that use the ${module.nodes} placeholder in any field of a resource.
const nodeListUsersSQL = `SELECT module FROM mesh.placed_manifests WHERE document->>'resources' LIKE '%` + schema.ModuleNodes + `%'`

// InvalidateAll schedules every node's declaration to be recomposed.
func InvalidateAll(ctx context.Context, c *extension.Context, tx pgx.Tx) error {
	names, err := NodeNames(ctx, tx)
	if err != nil {
		return err
	}
	return c.Work.EnqueueMany(ctx, tx, extension.ComposeKind, names)
}

// InvalidateUsers schedules new declarations for the nodes affected by a new version of module. A node is
// affected if it runs the module, or requires a service that the module provides or used to provide.
//
// If the module provides the private network, private addresses may change. Nodes whose modules read those
// addresses from ${module.nodes} are then affected too.
func InvalidateUsers(ctx context.Context, c *extension.Context, tx pgx.Tx, module string) error {
	err := scheduleRecomposeByQuery(ctx, c, tx, providedSQL+`
SELECT node FROM mesh.assignments WHERE module = ANY($1) OR module IN (`+consumersSQL+`(SELECT name FROM provided))
  OR EXISTS (SELECT FROM provided WHERE name = '`+schema.IngressProvision+`') AND module IN (`+routedModulesSQL+`)
  OR EXISTS (SELECT FROM provided WHERE name = $2) AND module IN (`+nodeListUsersSQL+` AND module IN (
    SELECT module FROM mesh.assignments WHERE node IN (SELECT node FROM mesh.assignments WHERE module = ANY($1))))`, []string{module}, compose.PrivateNetwork)
	return errors.Join(err, enqueuePlacement(ctx, c, tx)) // rerun the scheduler: a reservation may be waiting for the module's build
}

// scheduleRecomposeOfAffectedNodes schedules new declarations for the nodes that [AffectedNodes] returns.
// Call it after changing node's address, or after adding or removing modules on node.
//
// It locks the assignments first. Otherwise it could miss a node that is being assigned a module at the same
// time.
func scheduleRecomposeOfAffectedNodes(ctx context.Context, c *extension.Context, tx pgx.Tx, node string, modules ...string) error {
	if err := LockAssignments(ctx, tx); err != nil {
		return err
	}
	names, err := AffectedNodes(ctx, tx, c.ModuleSecrets, node, modules...)
	if err != nil {
		return err
	}
	return c.Work.EnqueueMany(ctx, tx, extension.ComposeKind, names)
}

// AffectedNodes returns the nodes whose declarations may change when modules are added to or removed from the
// given node:
//
//   - the given node itself
//   - nodes that consume the modules' mesh-wide provisions
//   - nodes whose providers issued credentials to the modules (omitted if secrets is nil)
//   - nodes on which the modules store databases, and to which they may return
//   - nodes whose ${module.nodes} list gains or loses a node or a private address
func AffectedNodes(ctx context.Context, q Queryer, secrets extension.ModuleSecrets, node string, modules ...string) ([]string, error) {
	var issuers []string
	if secrets != nil {
		var err error
		if issuers, err = secrets.IssuingNodes(ctx, q, node, modules); err != nil {
			return nil, err
		}
	}
	return queryNodeNames(ctx, q, providedSQL+`
SELECT name FROM mesh.nodes WHERE name = $2
UNION SELECT node FROM mesh.assignments WHERE module IN (`+consumersSQL+`(SELECT name FROM provided WHERE scope = 'mesh'))
UNION SELECT unnest($4::text[])
UNION SELECT node FROM mesh.databases WHERE provider = ANY($1) AND node IN (SELECT name FROM mesh.nodes)
UNION SELECT node FROM mesh.assignments WHERE module IN (`+nodeListUsersSQL+` AND (module = ANY($1)
  OR module IN (SELECT module FROM mesh.assignments WHERE node = $2) AND EXISTS (SELECT FROM provided WHERE name = $3)))`,
		modules, node, compose.PrivateNetwork, issuers)
}

// HoldNodesOf adds to nodeSet every node that the module is assigned to. It also blocks changes to
// assignments until tx ends, so a concurrent assignment waits and then sees the changes made in tx.
func HoldNodesOf(ctx context.Context, tx pgx.Tx, module string, nodeSet map[string]bool) error {
	if err := LockAssignments(ctx, tx); err != nil {
		return err
	}
	names, err := queryNodeNames(ctx, tx, `SELECT node FROM mesh.assignments WHERE module = $1`, module)
	if err != nil {
		return err
	}
	for _, name := range names {
		nodeSet[name] = true
	}
	return nil
}

func scheduleRecomposeByQuery(ctx context.Context, c *extension.Context, tx pgx.Tx, nodeNamesSQL string, args ...any) error {
	names, err := queryNodeNames(ctx, tx, nodeNamesSQL, args...)
	if err != nil {
		return err
	}
	return c.Work.EnqueueMany(ctx, tx, extension.ComposeKind, names)
}

func queryNodeNames(ctx context.Context, q Queryer, sql string, args ...any) ([]string, error) {
	return store.Rows(ctx, q, pgx.RowTo[string], "find the nodes whose declarations must be recomputed", sql, args...)
}

// scheduleRecomposeOfNodeAndConsumers schedules new declarations for a node and for the nodes that depend on
// its modules. Call it when the node is added or removed, or changes its address or keys.
func scheduleRecomposeOfNodeAndConsumers(ctx context.Context, c *extension.Context, tx pgx.Tx, node string) error {
	if err := LockAssignments(ctx, tx); err != nil {
		return err
	}
	modules, err := store.Rows(ctx, tx, pgx.RowTo[string], "list modules assigned to node "+node,
		`SELECT module FROM mesh.assignments WHERE node = $1`, node)
	if err != nil {
		return err
	}
	return scheduleRecomposeOfAffectedNodes(ctx, c, tx, node, modules...)
}
