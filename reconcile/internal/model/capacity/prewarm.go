package capacity

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/distribution/reference"
	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// prewarmEntries splits a pool's prewarm policy into module names and image references.
func prewarmEntries(p api.Pool) (modules, images []string, err error) {
	var entries []string
	if list, ok := p.Policy[api.PolicyPrewarmImages]; ok && json.Unmarshal(list, &entries) != nil {
		return nil, nil, fmt.Errorf("policy: %s must be a list of module names and image references", api.PolicyPrewarmImages)
	}
	for _, entry := range entries {
		if namePattern.MatchString(entry) {
			modules = append(modules, entry)
		} else {
			images = append(images, entry)
		}
	}
	return modules, images, nil
}

// checkPrewarmPolicy rejects image references that no node could pull.
func checkPrewarmPolicy(p api.Pool) error {
	_, images, err := prewarmEntries(p)
	if err != nil {
		return err
	}
	for _, image := range images {
		if _, err := reference.ParseNormalizedNamed(image); err != nil {
			return fmt.Errorf("cannot prewarm %q: %w", image, err)
		}
	}
	return nil
}

// putPoolOfKnownModules is like [PutPool], but refuses to prewarm or assign an unknown module. mesh.json may name one, because
// it can add the module's repository at the same time.
func putPoolOfKnownModules(ctx context.Context, m *extension.MethodContext, in api.Pool) (api.Pool, error) {
	modules, _, err := prewarmEntries(in)
	if err != nil {
		return in, err
	}
	for _, module := range modules {
		known, err := inventory.Known(ctx, m.Tx, module)
		if err != nil {
			return in, err
		}
		if !known {
			return in, &api.Error{
				Code: api.CodeNotFound, Message: "cannot prewarm " + module + ": there is no such module",
				Remedy: "to name an image, add its tag or digest: " + module + ":TAG",
			}
		}
	}
	if modules, err = PolicyModules(in.Policy); err != nil {
		return in, err
	}
	if err := authorizePoolModules(ctx, m, in.Name, modules); err != nil {
		return in, err
	}
	for _, module := range modules {
		if err := checkModuleExists(ctx, m.Tx, module); err != nil {
			return in, err
		}
	}
	return PutPool(ctx, m, in)
}

// recomposeAfterPrewarmedBuild schedules new declarations if a prewarmed module has a new manifest. The build itself
// recomposes only the nodes that use the module.
func recomposeAfterPrewarmedBuild(ctx context.Context, ext *extension.Context, tx pgx.Tx) error {
	const digests = `ARRAY(SELECT m.digest FROM mesh.manifests m WHERE p.policy->($1::text) ? m.module ORDER BY m.module)`
	changed, err := tx.Exec(ctx, `UPDATE mesh.pools p SET prewarmed = `+digests+` WHERE prewarmed <> `+digests, api.PolicyPrewarmImages)
	if err != nil {
		return fmt.Errorf("check for new builds of prewarmed modules: %w", err)
	}
	if changed.RowsAffected() == 0 {
		return nil
	}
	return inventory.InvalidateAll(ctx, ext, tx)
}

// prewarmImagesSection returns the part of a node's declaration that lists the images to pull in advance.
func prewarmImagesSection(ctx context.Context, ext *extension.Context, node extension.Node) (s extension.Section, err error) {
	var used bool // most meshes prewarm nothing, and are spared a transaction for every node
	err = ext.Store.QueryRow(ctx, `SELECT EXISTS (SELECT FROM mesh.pools WHERE policy ? $1)`, api.PolicyPrewarmImages).Scan(&used)
	if err != nil || !used {
		return s, err
	}
	err = ext.Transact(ctx, func(tx pgx.Tx) error {
		s.Site.CacheImages, err = imagesToPrewarm(ctx, tx, node)
		return err
	})
	return s, err
}

// imagesToPrewarm returns the images that a node should pull in advance, according to the policies of its
// pools. A module name in a policy expands to that module's images.
func imagesToPrewarm(ctx context.Context, tx pgx.Tx, node extension.Node) ([]string, error) {
	pools, err := readPools(ctx, tx, `WHERE archived_at IS NULL AND policy ? $1 ORDER BY name`, api.PolicyPrewarmImages)
	if err != nil || len(pools) == 0 {
		return nil, err
	}
	nodes, err := readNodes(ctx, tx, []string{node.Name})
	if err != nil || len(nodes) == 0 {
		return nil, err
	}
	var images []string
	for _, p := range pools {
		modules, named, err := prewarmEntries(p.Pool)
		if err != nil || !p.contains(nodes[0]) {
			continue
		}
		images = append(images, named...)
		for _, module := range modules {
			needs, _, err := loadRequirements(ctx, tx, module, "")
			if err != nil {
				return nil, err
			}
			images = append(images, needs.images...)
		}
	}
	slices.Sort(images)
	return slices.Compact(images), nil
}
