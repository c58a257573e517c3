package secrets

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/schema"
)

// PendingDatabase names a shared database that d connects the module to, although all its pushed
// replicas use another one. It returns "" if there is none.
func PendingDatabase(ctx context.Context, q extension.Queryer, d schema.Declaration, module string) (name string, err error) {
	credentials, _ := sealedLogins(d)
	return store.Value[string](ctx, q, "compare the databases of the replicas of "+module, `
SELECT coalesce(min(format('%s on %s@%s', l.database, l.provider, l.provider_node)), '') FROM mesh.logins l
WHERE l.consumer = $1 AND l.node = $2 AND l.credential_info = ANY($3) AND l.shared AND (
  SELECT bool_and((o.database, o.provider, o.provider_node) <> (l.database, l.provider, l.provider_node))
  FROM mesh.logins o JOIN mesh.pushed_logins p ON p.node = o.node
  WHERE (o.consumer, o.provision) = (l.consumer, l.provision) AND o.credential_info = ANY(p.credentials))`,
		module, d.Node, credentials)
}

// WarnAboutOtherNodes adds to the plans of a push its effects on the nodes that it does not name: a provider there gets
// a new login, or an unassigned replica that still runs there loses its login.
func WarnAboutOtherNodes(ctx context.Context, q extension.Queryer, plans []api.NodePlan) error {
	names := make([]string, 0, len(plans)+1)
	for _, plan := range plans {
		names = append(names, plan.Node)
	}
	members, err := withMembers(ctx, q, []string{dbcluster.AllMembers})
	if err != nil {
		return err
	}
	member := slices.IndexFunc(names, func(node string) bool { return slices.Contains(members, node) })
	if member >= 0 {
		names = append(names, dbcluster.AllMembers)
	}
	rows, err := q.Query(ctx, `
SELECT DISTINCT consumer, node, provider, provider_node FROM mesh.logins l
WHERE node = ANY($1) AND provider_node <> ALL($1) AND `+isCurrentSQL+` AND NOT `+isGrantedSQL+`
  OR provider_node = ANY($1) AND node <> ALL($1) AND `+isInUseSQL+` AND `+isGrantedSQL+`
    AND NOT EXISTS (SELECT FROM mesh.assignments a WHERE a.module = l.consumer AND a.node = l.node)
ORDER BY 1, 2, 3, 4`, names)
	if err != nil {
		return fmt.Errorf("list the logins that involve other nodes: %w", err)
	}
	var consumer, node, provider, providerNode string
	_, err = pgx.ForEachRow(rows, []any{&consumer, &node, &provider, &providerNode}, func() error {
		i, warning := slices.Index(names, node), api.PlanWarning{
			Module:  consumer,
			Message: fmt.Sprintf("%s needs a new login, which the push also sends to %s on %s if that is running", consumer, provider, providerNode),
		}
		if i < 0 {
			i, warning = slices.Index(names, providerNode), api.PlanWarning{
				Module: provider, Message: fmt.Sprintf("%s still runs on %s, and loses its login", consumer, node),
				Remedy: "remove that replica first: mesh push " + node,
			}
		}
		if i == len(plans) {
			i = member
		}
		if slices.ContainsFunc(plans[i].Changes, func(c api.Change) bool { return schema.ModuleOf(c.Resource) == warning.Module }) {
			plans[i].Warnings = append(plans[i].Warnings, warning)
		}
		return nil
	})
	return err
}
