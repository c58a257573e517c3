package environments

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// source is a module whose repository or environment has a policy for new commits.
type source struct {
	Module, Environment string
	Mode                string
	Commit              string // the last commit that changed the module
	Allow               []string
	Active              bool // valid and not suspended
	Built               bool
	Place               bool // it is a preview of a module that is assigned in production
}

const sourcesSQL = `
SELECT s.module, r.environment, effective.mode, s.commit, policy.allow,
  s.state = 'ok' AND NOT r.suspended AND s.module NOT IN (SELECT module FROM mesh.suspended_modules),
  EXISTS (SELECT FROM mesh.manifests m WHERE m.module = s.module AND m.document->'source'->>'tree' = s.tree
    AND coalesce(m.document->'source'->>'environment', '') = r.environment),
  r.rule_id IS NOT NULL AND EXISTS (SELECT FROM catalogue.sources original JOIN mesh.assignments USING (module)
    WHERE original.repository_id = r.parent_id AND original.holder AND original.module || '-' || r.environment = s.module)
FROM catalogue.repositories r
JOIN catalogue.repositories policy ON policy.id = coalesce(r.rule_id, r.id)
LEFT JOIN catalogue.repositories parent ON parent.id = r.parent_id
CROSS JOIN LATERAL (SELECT coalesce(nullif(policy.auto, ''), parent.auto) AS mode) effective
JOIN catalogue.sources s ON s.repository_id = r.id AND s.holder
WHERE NOT r.removed AND effective.mode IN ('build', 'deploy') ORDER BY r.rule_id NULLS FIRST, s.module`

// loadSources also reports whether any policy is set, even if it covers no module yet.
func loadSources(ctx context.Context, q extension.Queryer) (sources []source, hasPolicy bool, _ error) {
	err := q.QueryRow(ctx, `SELECT EXISTS (SELECT FROM catalogue.repositories WHERE auto IN ('build', 'deploy'))`).Scan(&hasPolicy)
	if err != nil || !hasPolicy {
		return nil, false, err
	}
	rows, err := q.Query(ctx, sourcesSQL)
	if err != nil {
		return nil, false, fmt.Errorf("list modules with a policy for new commits: %w", err)
	}
	sources, err = pgx.CollectRows(rows, pgx.RowToStructByPos[source])
	return sources, true, err
}

// applyPolicies starts one build or one deploy for each new commit of a module. It repeats neither if it fails
// after starting, or if an operator rolls it back.
func applyPolicies(ctx context.Context, run *extension.Run, _ string) (string, error) {
	sources, hasPolicy, err := loadSources(ctx, run.Store)
	if err != nil {
		return "", err
	}
	if err := pauseStepDowns(ctx, run, sources); err != nil {
		return "", err
	}
	if err := pausePromoted(ctx, run, sources); err != nil {
		return "", err
	}
	tried, err := loadAttempts(ctx, run)
	if err != nil {
		return "", err
	}
	tried.gate = newApplyGate(run, sources)
	var movedBases map[string][]string
	if len(sources) > 0 {
		if movedBases, err = builds.MovedBases(ctx, run.Store); err != nil {
			return "", err
		}
	}
	modes := map[string]string{}
	for _, s := range sources {
		modes[s.Module] = s.Mode
		if err := applyPolicy(ctx, tried, s, movedBases[s.Module]); err != nil {
			return "", err
		}
	}
	if err := cancelObsoleteDeploys(ctx, tried, modes); err != nil {
		return "", err
	}
	err = tried.forget(ctx, func(t task) bool {
		isBuild := t.action == actionBuild || t.action == actionRebuild
		return (isBuild && modes[t.module] == "") || (t.action == actionDeploy && modes[t.module] != api.AutoDeploy)
	})
	if err != nil || !hasPolicy {
		return extension.Done, err
	}
	return extension.SyncAgain, nil
}

func applyPolicy(ctx context.Context, tried attempts, s source, movedBases []string) (err error) {
	if !s.Active {
		return nil
	}
	var deploying bool
	if s.Mode == api.AutoDeploy {
		if deploying, err = deployCommit(ctx, tried, s); err != nil {
			return err
		}
	}
	if s.Built && !deploying && len(movedBases) > 0 {
		return followBases(ctx, tried, s, movedBases)
	}
	if s.Built {
		return nil
	}
	_, err = tried.try(ctx, task{s.Module, actionBuild}, s.buildRevision(), func() error {
		if deploying {
			return nil
		}
		_, err := api.BuildRequest.Do(ctx, tried.run.API, api.BuildRequestIn{Modules: []string{s.Module}})
		return err
	})
	return err
}

// followBases starts one build or one deploy for each new version of the modules on whose images a module is built.
func followBases(ctx context.Context, tried attempts, s source, manifests []string) error {
	_, err := tried.try(ctx, task{s.Module, actionRebuild}, strings.Join(manifests, " "), func() error {
		if s.Mode == api.AutoDeploy {
			op, err := startDeploy(ctx, tried, s, "new base image")
			if err != nil {
				return err
			}
			if op.ID != 0 { // deployCommit records its result, and repeats it after a refusal
				return tried.record(ctx, task{s.Module, actionDeploy}, attempt{revision: s.revision(), operation: op.ID})
			}
		}
		_, err := api.BuildRequest.Do(ctx, tried.run.API, api.BuildRequestIn{Modules: []string{s.Module}})
		return err
	})
	return err
}

// mirrorShares makes two modules of a preview share a database if their originals do.
func mirrorShares(ctx context.Context, c *extension.Context, tx pgx.Tx, s source) error {
	shares, err := inventory.Shares(ctx, tx)
	if err != nil {
		return err
	}
	environments, err := inventory.EnvironmentsByModule(ctx, tx)
	if err != nil {
		return err
	}
	suffix, mirrored := "-"+s.Environment, map[string]string{}
	for provision, owner := range shares[strings.TrimSuffix(s.Module, suffix)] {
		if e, exists := environments[owner+suffix]; exists && e.ID == environments[s.Module].ID {
			mirrored[provision] = owner + suffix
		}
	}
	return inventory.SetShares(ctx, c, tx, s.Module, mirrored)
}
