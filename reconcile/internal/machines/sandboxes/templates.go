package sandboxes

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// templatePath selects the templates in a manifest or a declaration.
const templatePath = `$.resources[*] ? (@.type == "job" && @.entrypoint[0] == "` + vm.Program + `")`

// replica is a template as it is deployed on one node.
type replica struct {
	Job        schema.Resource
	Definition string // hash of Job
	Node       string
	// Usable is set if the node is online and not cordoned, and the module is still assigned to it.
	Usable       bool
	Tenant, Pool string // of the module's placement, if it has one
	CPU          int64  // thousandths of a core, if the placement sets that amount
}

// templates holds the replicas of each template by its ID, sorted by node.
type templates map[string][]replica

// readTemplates returns the templates of one module, or of all if module is empty. It omits stopped modules. As for other jobs,
// the definition comes from the release that the node reports, so that a release that is rolled back starts no sandbox.
func readTemplates(ctx context.Context, q extension.Queryer, module string) (templates, error) {
	replicas, err := store.Rows(ctx, q, pgx.RowToStructByPos[replica], "list the templates of sandboxes", `
WITH active AS (SELECT module, node FROM mesh.sandboxes WHERE NOT cleaned AND $1 IN ('', module)),
modules AS (
  SELECT module FROM mesh.manifests WHERE module = $1 OR ($1 = '' AND document @? $3::text::jsonpath) UNION SELECT module FROM active),
places AS (
  SELECT module, node, bool_or(assigned) AS assigned FROM (
    SELECT module, node, true AS assigned FROM mesh.assignments JOIN modules USING (module) UNION ALL SELECT module, node, false FROM active) AS each_place
  GROUP BY module, node)
SELECT job, md5(job::text), p.node,
  p.assigned AND EXISTS (SELECT FROM mesh.reports WHERE node = p.node AND received_at > mesh.mesh_now() - $2::interval)
    AND NOT EXISTS (SELECT FROM mesh.cordoned_nodes WHERE node = p.node),
  coalesce(placed.tenant, ''), coalesce(placed.pool, ''), coalesce((placed.wanted->'resources'->>'cpu')::bigint, 0)
FROM places p
CROSS JOIN LATERAL (SELECT body FROM mesh.declarations WHERE node = p.node ORDER BY epoch DESC, generation DESC LIMIT 1) AS latest
LEFT JOIN LATERAL (
  SELECT d.body FROM mesh.declarations d JOIN mesh.reports r USING (node)
  WHERE d.node = p.node AND coalesce(d.body->'modules'->p.module = r.body->'inventory'->'releases'->p.module, d.outcome = 'applied')
  ORDER BY d.epoch DESC, d.generation DESC LIMIT 1) AS running ON true
CROSS JOIN jsonb_path_query(coalesce(running.body, latest.body), $3::text::jsonpath) AS declared (job)
LEFT JOIN LATERAL (
  SELECT tenant, pool, wanted FROM mesh.reservations r JOIN mesh.allocations l ON l.reservation = r.id
  WHERE r.module = p.module AND r.module <> '' AND r.ended_at IS NULL AND l.node = p.node LIMIT 1) AS placed ON true
WHERE split_part(job->>'id', '/', 1) = p.module AND latest.body->'modules' ? p.module
  AND NOT EXISTS (SELECT FROM mesh.stopped_modules WHERE module = p.module) ORDER BY p.node`,
		module, api.SilentAfter, templatePath)
	if err != nil {
		return nil, err
	}
	found := templates{}
	for _, r := range replicas {
		if config, _ := vm.ConfigOf(r.Job); config.Sandbox && r.Job.Limits != nil {
			found[r.Job.ID] = append(found[r.Job.ID], r)
		}
	}
	return found, nil
}

// on returns a template's replica on a node.
func (t templates) on(id, node string) (replica, bool) {
	if i := slices.IndexFunc(t[id], func(r replica) bool { return r.Node == node }); i >= 0 {
		return t[id][i], true
	}
	return replica{}, false
}

func (t templates) usable(id string) []replica {
	return slices.DeleteFunc(slices.Clone(t[id]), func(r replica) bool { return !r.Usable })
}

// reserve creates a sandbox on one of the replicas' nodes, and returns its ID. by is empty for a warm one. If there is no room,
// it returns an [*api.Error], and the caller must roll tx back.
func reserve(ctx context.Context, c *extension.Context, tx pgx.Tx, replicas []replica, by string, ttl time.Duration) (string, error) {
	first := replicas[0]
	wanted, err := wantedFor(ctx, tx, replicas)
	if err != nil {
		return "", err
	}
	reservation, err := scheduler(c).ReserveWorkload(ctx, tx, first.workload(), wanted, cmp.Or(by, "an extension"))
	if err != nil {
		return "", err
	}
	if reservation.State == api.ReservationPending {
		return "", &api.Error{
			Code: api.CodeBlocked, Message: "there is no room for a sandbox of " + first.Job.ID + ": " + reservation.Reason,
			Remedy: "remove one with mesh sandbox rm, or deploy the module to more nodes",
		}
	}
	id := strings.ToLower(rand.Text()[:12])
	module, template, _ := strings.Cut(first.Job.ID, "/")
	_, err = tx.Exec(ctx, `INSERT INTO mesh.sandboxes (id, module, template, tenant, reservation, requested_by, ttl) VALUES ($1, $2, $3, $4, $5, $6, $7)`,
		id, module, template, first.Tenant, reservation.ID, by, ttl)
	if err != nil {
		return "", fmt.Errorf("create a sandbox of %s: %w", first.Job.ID, err)
	}
	return id, nil
}
