package releases

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
	"github.com/mesh-control/mesh/reconcile/internal/release/replicas"
)

// versions holds a module's version on each node.
type versions map[string]splice.Version

type versionChange struct {
	Before versions `json:"before"`
	After  versions `json:"after"`
}

// pick returns the version on the first of the preferred nodes that has one, or else the most common version.
func (v versions) pick(preferred ...string) splice.Version {
	for _, node := range preferred {
		if version, ok := v[node]; ok {
			return version
		}
	}
	var best splice.Version
	counts, most := map[string]int{}, 0
	for _, node := range sortedKeys(v) {
		key := v[node].Key()
		if counts[key]++; counts[key] > most {
			best, most = v[node], counts[key]
		}
	}
	return best
}

// contains reports whether any node has the version.
func (v versions) contains(version splice.Version) bool {
	for _, other := range v {
		if other.Manifest == version.Manifest && other.Key() == version.Key() {
			return true
		}
	}
	return false
}

// replacesVersion reports whether a version was replaced, as opposed to replicas being added or removed.
func (c versionChange) replacesVersion() bool {
	for node, after := range c.After {
		before, existed := c.Before[node]
		updated := existed && before.Key() != after.Key()
		addedWithNewVersion := !existed && len(c.Before) > 0 && !c.Before.contains(after)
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

// versionSQL is the [splice.Version] of module $1 in the declaration d.
const versionSQL = `jsonb_build_object('manifest', d.body->'modules'->$1::text) ||
  coalesce(jsonb_path_query_first(d.assignments, '$[*] ? (@.module == $m)', jsonb_build_object('m', $1::text)), '{}')`

// declaredVersions returns the module's versions in the nodes' last pushed declarations.
func declaredVersions(ctx context.Context, q extension.Queryer, module string) (versions, error) {
	return replicas.Versions(ctx, q, module)
}

// deployedVersions is like declaredVersions, but returns the version that still runs where an update failed.
func deployedVersions(ctx context.Context, q extension.Queryer, module string) (versions, error) {
	return newNodeCache().deployedVersions(ctx, q, module)
}

func (c *nodeCache) deployedVersions(ctx context.Context, q extension.Queryer, module string) (versions, error) {
	all, err := declaredVersions(ctx, q, module)
	if err != nil {
		return nil, err
	}
	if err := c.load(ctx, q, sortedKeys(all)); err != nil {
		return nil, err
	}
	for node, declared := range all {
		if outcome, _ := c.nodes[node].LastOutcome(module); !api.ApplyFailed(outcome) {
			continue
		}
		applied, err := appliedVersions(ctx, q, module, node)
		if err != nil {
			return nil, err
		}
		all[node] = append(applied, declared)[0]
	}
	return all, nil
}

// appliedVersions returns the module's versions that a node has applied, newest first, except those of failed
// releases. An empty node selects all nodes. A declaration counts only if all its modules were applied, so the module's own
// releases count too.
func appliedVersions(ctx context.Context, q extension.Queryer, module, node string) (all []splice.Version, err error) {
	return store.Value[[]splice.Version](ctx, q, "read the earlier versions of module "+module, `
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
	Kind   string `json:"kind"`
	Pushed bool   `json:"pushed"` // a push started it
}

// pastChanges returns the changes made by the module's successful releases, newest first.
func pastChanges(ctx context.Context, q extension.Queryer, module string) (all []pastChange, err error) {
	return store.Value[[]pastChange](ctx, q, "read the releases of module "+module, `
SELECT coalesce(jsonb_agg(versions || jsonb_build_object('kind', status->'kind', 'pushed', push IS NOT NULL) ORDER BY id DESC), '[]')
FROM mesh.releases WHERE module = $1 AND status->>'state' IN ('succeeded', 'pushed')`,
		module)
}

// beforeWaves returns the versions before the first of changes. If pushes have brought one version to a few nodes at a time, it returns
// those before the earliest.
func beforeWaves(changes []pastChange) versions {
	before, after := changes[0].Before, changes[0].After
	for _, earlier := range changes[1:] {
		if !changes[0].Pushed || !earlier.Pushed {
			break
		}
		for node, version := range earlier.After {
			changed := earlier.Before[node].Key() != version.Key()
			if changed && (after[node].Key() != version.Key() || !changes[0].makes(earlier.Before[node], version)) {
				return before
			}
		}
		before = earlier.Before
	}
	return before
}

// makes reports whether c has made the same change to another replica: between the same manifests, or else to the same settings.
func (c versionChange) makes(from, to splice.Version) bool {
	for node, after := range c.After {
		sameManifests := c.Before[node].Manifest == from.Manifest && after.Manifest == to.Manifest
		if sameManifests && c.Before[node].Key() != after.Key() && (from.Manifest != to.Manifest || after.Key() == to.Key()) {
			return true
		}
	}
	return false
}

// lastVersions returns the versions that a module had before it lost its last replica, or none.
func lastVersions(ctx context.Context, q extension.Queryer, module string) (versions, error) {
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
		return versions{"": applied[0]}, nil
	case len(changes) > 0: // its nodes were forgotten
		return changes[0].After, err
	}
	return nil, err
}
