package jobs

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// deployedJob is a job as it is deployed on one node.
type deployedJob struct {
	ID, Node                 string
	When, Schedule, TimeZone string
	Online                   bool
	Epoch, Generation        int64 // of the declaration that defines it
	Pushed                   time.Time
}

// deployedSQL selects each job that is in a node's last pushed declaration, once, on the best node for a run.
// The definition comes from the release that the node reports, which is older during a deploy and after a
// rollback. The templates of sandboxes are omitted.
const deployedSQL = `
SELECT DISTINCT ON (1) declared.id #>> '{}', s.node,
  coalesce(job->>'when', ''), coalesce(job->>'schedule', ''), coalesce(job->>'time-zone', ''),
  r.received_at > mesh.mesh_now() - $3::interval AS online, running.epoch, running.generation, running.pushed_at
FROM mesh.node_state s JOIN mesh.reports r USING (node)
CROSS JOIN LATERAL (SELECT body FROM mesh.declarations d WHERE d.node = s.node ORDER BY epoch DESC, generation DESC LIMIT 1) AS latest
CROSS JOIN jsonb_path_query(latest.body, '$.resources[*] ? (@.type == "job" && !exists (@.entrypoint[0] ? (@ == "` + vm.Program + `"))).id')
  AS declared (id)
CROSS JOIN split_part(declared.id #>> '{}', '/', 1) AS m (name)
CROSS JOIN LATERAL (
  SELECT epoch, generation, pushed_at, body FROM mesh.declarations d
  WHERE d.node = s.node AND coalesce(d.body->'modules'->m.name = r.body->'inventory'->'releases'->m.name, d.outcome = 'applied')
  ORDER BY epoch DESC, generation DESC LIMIT 1) AS running
CROSS JOIN jsonb_path_query(running.body, '$.resources[*] ? (@.type == "job")') AS defined (job)
WHERE job->'id' = declared.id AND $1::text IN ('', m.name) AND $2::text IN ('', s.node)
ORDER BY 1, online DESC, EXISTS (SELECT FROM mesh.cordoned_nodes c WHERE c.node = s.node), s.node`

// listDeployed returns the deployed jobs, sorted by ID. An empty module or node matches all.
func listDeployed(ctx context.Context, q extension.Queryer, module, node string) ([]deployedJob, error) {
	return store.Rows(ctx, q, pgx.RowToStructByPos[deployedJob], "list deployed jobs", deployedSQL, module, node, api.SilentAfter)
}

func (j deployedJob) start(ctx context.Context, c *extension.Context, tx pgx.Tx, trigger, by string) (api.JobRun, error) {
	request := Request{Job: j.ID, Node: j.Node, Trigger: trigger, By: by}
	err := tx.QueryRow(ctx, `SELECT body->'resources' FROM mesh.declarations WHERE node = $1 AND epoch = $2 AND generation = $3`,
		j.Node, j.Epoch, j.Generation).Scan(&request.Resources)
	if err != nil {
		return api.JobRun{}, fmt.Errorf("read job %s from the declaration of node %s: %w", j.ID, j.Node, err)
	}
	return Start(ctx, c, tx, request)
}
