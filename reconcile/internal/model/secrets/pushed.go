package secrets

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/schema"
)

// RecordPush records the secrets in a declaration that is being pushed. From now on, the database of each
// grant may contain data, and each credential stays valid until the node applies a declaration without it.
func RecordPush(ctx context.Context, tx pgx.Tx, d schema.Declaration) error {
	if err := recordPushedSecrets(ctx, tx, d); err != nil {
		return err
	}
	credentials, grants := sealedLogins(d)
	const upsertSQL = `
INSERT INTO mesh.pushed_logins AS p (node, epoch, generation, credentials, in_use, grants) VALUES ($1, $2, $3, $4, $4, $5)
ON CONFLICT (node) DO UPDATE SET epoch = $2, generation = $3, credentials = $4, grants = $5,
  in_use = ARRAY(SELECT DISTINCT unnest(p.in_use || excluded.in_use))`
	if len(grants) == 0 {
		return work.QueueExec(ctx, tx, "record the logins pushed to node "+d.Node, upsertSQL, d.Node, d.Epoch, d.Generation, credentials, grants)
	}
	before, err := store.Value[[]string](ctx, tx, "record the logins pushed to node "+d.Node,
		`WITH before AS (SELECT grants FROM mesh.pushed_logins WHERE node = $1)`+upsertSQL+`
RETURNING (SELECT grants FROM before)`, d.Node, d.Epoch, d.Generation, credentials, grants)
	if err != nil {
		return err
	}
	added := slices.DeleteFunc(grants, func(info string) bool { return slices.Contains(before, info) })
	return forEachDatabase(ctx, tx, `true`, d.Node, added, recordUnlessLeft)
}

// recordUnlessLeft records a granted database, unless its module has left it for another. The old grant stays valid until the
// replica has switched, so a provider can still receive it for the first time, as a new member of the cluster does.
func recordUnlessLeft(ctx context.Context, tx pgx.Tx, d compose.Database) error {
	superseded, err := moduledata.IsSuperseded(ctx, tx, describeDatabase(d))
	if err != nil {
		return err
	}
	if superseded {
		var hasOther bool // a module that was deleted and installed again has none
		err := tx.QueryRow(ctx, `SELECT EXISTS (SELECT FROM mesh.databases WHERE (module, provision) = ($1, $2))`,
			d.Module, d.Provision).Scan(&hasOther)
		if err != nil {
			return fmt.Errorf("read the databases of module %s: %w", d.Module, err)
		}
		if hasOther {
			return nil
		}
	}
	return inventory.RecordDatabase(ctx, tx, d)
}

// sealedLogins returns the infos that identify a declaration's sealed credentials and grants.
func sealedLogins(d schema.Declaration) (credentials, grants []string) {
	credentials, grants = []string{}, []string{}
	for _, resource := range d.Resources {
		for key, sealed := range resource.Secrets {
			if strings.HasPrefix(key, string(schema.RefProvision)+".") {
				credentials = append(credentials, sealed.Info)
			}
		}
		switch _, isGrant := schema.ParseGrantID(resource.ID); {
		case resource.Sealed == nil:
		case isGrant:
			grants = append(grants, originalInfo(d, resource))
		case strings.Contains(resource.ID, "/credential."):
			credentials = append(credentials, resource.Sealed.Info)
		}
	}
	return credentials, grants
}

// recordApplied handles the first report in which a node has applied its last pushed declaration. The node's
// earlier logins can now be revoked, and the databases of its grants exist.
func recordApplied(ctx context.Context, c *extension.Context, tx pgx.Tx, report schema.Report) error {
	var grants, providers []string
	err := tx.QueryRow(ctx, `
UPDATE mesh.pushed_logins SET generation = NULL, in_use = credentials WHERE (node, epoch, generation) = ($1, $2, $3)
RETURNING grants, ARRAY(SELECT DISTINCT provider_node FROM mesh.logins l WHERE l.node = $1 AND NOT `+isCurrentSQL+`)`,
		report.Node, report.Epoch, report.Applied).Scan(&grants, &providers)
	if errors.Is(err, pgx.ErrNoRows) {
		return confirmDespiteFailure(ctx, tx, report)
	}
	if err != nil {
		return fmt.Errorf("record the logins that node %s has applied: %w", report.Node, err)
	}
	if err := forEachDatabase(ctx, tx, isCurrentSQL, report.Node, grants, inventory.ConfirmDatabase); err != nil {
		return err
	}
	if providers, err = withMembers(ctx, tx, providers); err != nil {
		return err
	}
	return c.Work.EnqueueMany(ctx, tx, extension.ComposeKind, providers)
}

// confirmDespiteFailure confirms the databases of the working providers on a node where some module has failed.
func confirmDespiteFailure(ctx context.Context, tx pgx.Tx, report schema.Report) error {
	if !api.ApplyFailed(report.Outcome) {
		return nil
	}
	grants, err := store.Value[[]string](ctx, tx, "read the grants pushed to node "+report.Node, `
SELECT (SELECT grants FROM mesh.pushed_logins WHERE (node, epoch, generation) = ($1, $2, $3)
  AND EXISTS (SELECT FROM mesh.databases WHERE node IN ($1, '*') AND NOT created))`, report.Node, report.Epoch, report.Seen)
	if err != nil {
		return err
	}
	return forEachDatabase(ctx, tx, isCurrentSQL, report.Node, grants, func(ctx context.Context, tx pgx.Tx, d compose.Database) error {
		if outcome, _ := report.ModuleOutcome(d.Provider, report.Seen); outcome != api.NodeApplied || len(report.RefusedGrants(d.Provider)) > 0 {
			return nil
		}
		return inventory.ConfirmDatabase(ctx, tx, d)
	})
}

// forEachDatabase calls store for the databases of the node's given grants whose logins meet an SQL condition.
func forEachDatabase(
	ctx context.Context, tx pgx.Tx, condition, node string, grants []string, store func(context.Context, pgx.Tx, compose.Database) error,
) error {
	if len(grants) == 0 {
		return nil
	}
	rows, err := tx.Query(ctx, `
SELECT DISTINCT owner, provision, provider, provider_node, database, shared FROM mesh.logins l
WHERE provider_node IN ($1, '*') AND request->>'info' = ANY($2) AND `+condition+` ORDER BY 1, 2, 3, 5`, node, grants)
	if err != nil {
		return fmt.Errorf("list the databases granted on node %s: %w", node, err)
	}
	databases, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (d compose.Database, err error) {
		err = row.Scan(&d.Module, &d.Provision, &d.Provider, &d.Node, &d.Name, &d.Shared)
		return d, err
	})
	if err != nil {
		return fmt.Errorf("list the databases granted on node %s: %w", node, err)
	}
	for _, d := range databases {
		if err := store(ctx, tx, d); err != nil {
			return err
		}
	}
	return nil
}
