package releases

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
)

type versionChange struct {
	Before parts.Versions `json:"before"`
	After  parts.Versions `json:"after"`
}

// replacesVersion reports whether a version was replaced, as opposed to replicas being added or removed.
func (c versionChange) replacesVersion() bool {
	for node, after := range c.After {
		before, existed := c.Before[node]
		updated := existed && before.Key() != after.Key()
		addedWithNewVersion := !existed && len(c.Before) > 0 && !c.Before.Contains(after)
		if updated || addedWithNewVersion {
			return true
		}
	}
	return false
}

// changesConfig reports whether an existing replica gets another config.
func (c versionChange) changesConfig() bool {
	for node, after := range c.After {
		if before, existed := c.Before[node]; existed && before.Config != after.Config {
			return true
		}
	}
	return false
}

// versionSQL is the [parts.Version] of module $1 in the declaration d.
const versionSQL = `jsonb_build_object('manifest', d.body->'modules'->$1::text) ||
  coalesce(jsonb_path_query_first(d.assignments, '$[*] ? (@.module == $m)', jsonb_build_object('m', $1::text)), '{}')`

// appliedVersions returns the module's versions that a node has applied, newest first, except those of failed
// releases. An empty node selects all nodes. A declaration counts only if all its modules were applied, so the module's own
// releases count too.
func appliedVersions(ctx context.Context, q extension.Queryer, module, node string) (all []parts.Version, err error) {
	return store.Value[[]parts.Version](ctx, q, "read the earlier versions of module "+module, `
SELECT coalesce(jsonb_agg(version ORDER BY at DESC, number DESC), '[]') FROM (
  SELECT `+versionSQL+` AS version, pushed_at AS at, generation AS number FROM mesh.declarations d
  WHERE $2 IN ('', node) AND outcome = 'applied' AND body->'modules' ? $1 AND (release IS NULL
    OR release IN (SELECT push FROM mesh.releases WHERE module = $1 AND status->>'state' = 'pushed'))
  UNION ALL SELECT after.value, finished_at, id FROM mesh.releases, jsonb_each(nullif(versions->'after', 'null')) after
  WHERE module = $1 AND status->>'state' = 'succeeded' AND $2 IN ('', after.key)) applied`, module, node)
}

// pastChange is the effect of a successful release.
type pastChange struct {
	versionChange
	Kind string `json:"kind"`
}

// pastChanges returns the changes made by the module's successful releases, newest first.
func pastChanges(ctx context.Context, q extension.Queryer, module string) (all []pastChange, err error) {
	return store.Value[[]pastChange](ctx, q, "read the releases of module "+module, `
SELECT coalesce(jsonb_agg(versions || jsonb_build_object('kind', status->'kind') ORDER BY id DESC), '[]')
FROM mesh.releases WHERE module = $1 AND status->>'state' IN ('succeeded', 'pushed')`,
		module)
}

// lastVersions returns the versions that a module had before it lost its last replica, or none.
func lastVersions(ctx context.Context, q extension.Queryer, module string) (parts.Versions, error) {
	changes, err := pastChanges(ctx, q, module)
	if err != nil {
		return nil, err
	}
	changes = slices.DeleteFunc(changes, func(c pastChange) bool { return len(c.Before)+len(c.After) == 0 })
	if len(changes) > 0 && len(changes[0].After) == 0 { // a release removed it
		return changes[0].Before, nil
	}
	applied, err := appliedVersions(ctx, q, module, "")
	switch {
	case len(applied) > 0: // a push removed it
		return parts.Versions{"": applied[0]}, nil
	case len(changes) > 0: // its nodes were forgotten
		return changes[0].After, err
	}
	return nil, err
}

// deployedVersions returns a module's version on each of its nodes; see [parts.Node.Deployed].
func deployedVersions(ctx context.Context, q extension.Queryer, module string) (parts.Versions, error) {
	nodes, err := delivery.ReadReplicas(ctx, q, module)
	if err != nil {
		return nil, err
	}
	all := parts.Versions{}
	for name, node := range nodes {
		all[name] = node.Deployed(module).Version(module)
	}
	return all, nil
}
