package inventory

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
	"github.com/mesh-control/mesh/schema"
)

// pathRulesSQL selects the value of [compose.Mesh.PathRules].
const pathRulesSQL = `(SELECT jsonb_object_agg(module, rules) FROM (
  SELECT module, jsonb_agg(to_jsonb(r) ORDER BY container, path COLLATE "C") AS rules FROM mesh.path_rules r GROUP BY 1) p)`

// Paths is what the mesh knows about the files that a module writes outside its mounts.
type Paths struct {
	Rules []api.PathRule
	// Unchecked is set for a module that is older than the check for such files. Only a database stops its deploys.
	Unchecked bool
	// Written is from the nodes' last reports.
	Written []api.WrittenPath
}

// Covers reports whether a rule keeps or discards a path of the module.
func (p Paths) Covers(found api.WrittenPath) bool {
	return slices.ContainsFunc(p.Rules, func(r api.PathRule) bool { return ruleCovers(r, found) })
}

func ruleCovers(r api.PathRule, found api.WrittenPath) bool {
	return r.Container == path.Base(copies.Original(found.Resource)) && subpath.Within(found.Path, r.Path)
}

// WrittenPoints returns, by node, the restore points that each host has written by itself since a generation, and that an operator
// should know of. Ignored files never matter, and a possible key only in a module with data.
func WrittenPoints(ctx context.Context, q Queryer, since map[string]int64) (map[string][]written.Point, error) {
	reports, err := store.Value[[]schema.Report](ctx, q, "list the restore points that hosts have written", `
SELECT jsonb_agg(jsonb_build_object('node', node, 'epoch', epoch, 'inventory', jsonb_build_object($2::text, section)))
FROM mesh.reports, jsonb_extract_path(body, 'inventory', $2) section WHERE node = ANY($1) AND section ? 'points'`,
		slices.Collect(maps.Keys(since)), written.InventoryKey)
	if err != nil {
		return nil, err
	}
	points := map[string][]written.Point{}
	for _, r := range reports {
		for _, p := range written.ReportOf(r).Points {
			if p.Epoch != r.Epoch || p.Generation < since[r.Node] || p.Ignored {
				continue
			}
			if p.IsStartupFile() && !p.HasData {
				if p.HasData, err = storesData(ctx, q, p.Module, r.Node); err != nil {
					return nil, err
				}
			}
			if p.HasData || !p.IsStartupFile() {
				points[r.Node] = append(points[r.Node], p)
			}
		}
	}
	return points, nil
}

// storesData reports whether a module uses a database, or has files on a node.
func storesData(ctx context.Context, q Queryer, module, node string) (bool, error) {
	mesh, err := MeshOf(ctx, q, node)
	if err != nil {
		return false, err
	}
	if len(mesh.Databases[module])+len(mesh.Shares[module]) > 0 {
		return true, nil
	}
	local, err := LocalData(ctx, q, module, node)
	return len(local) > 0, err
}

// ReadPaths returns a module's rules, and the data that they do not cover.
func ReadPaths(ctx context.Context, q Queryer, module string) (p Paths, _ error) {
	err := q.QueryRow(ctx, `SELECT `+pathRulesSQL+`->$1::text, EXISTS (SELECT FROM mesh.unchecked_modules WHERE module = $1)`, module).Scan(&p.Rules, &p.Unchecked)
	if err != nil {
		return p, fmt.Errorf("read the kept and discarded paths of %s: %w", module, err)
	}
	reported, err := readReportedPaths(ctx, q, module)
	if err != nil {
		return p, err
	}
	for _, found := range reported {
		for i, r := range p.Rules {
			p.Rules[i].Pending = r.Pending || (r.Keep && ruleCovers(r, found))
		}
		if !p.Covers(found) {
			p.Written = append(p.Written, found)
		}
	}
	if !slices.ContainsFunc(p.Written, func(found api.WrittenPath) bool { return !found.Startup }) {
		p.Written = nil
	}
	return p, nil
}

// SetPathRule adds or replaces a rule, without pushing.
func SetPathRule(ctx context.Context, c *extension.Context, tx pgx.Tx, module string, rule api.PathRule) error {
	if err := lockModules(ctx, c, tx, module); err != nil {
		return err
	}
	_, err := tx.Exec(ctx, `
INSERT INTO mesh.path_rules (module, container, path, keep) VALUES ($1, $2, $3, $4) ON CONFLICT (module, container, path) DO UPDATE SET keep = $4`,
		module, rule.Container, rule.Path, rule.Keep)
	if err != nil {
		return fmt.Errorf("store the rule for %s in %s: %w", rule.Path, module, err)
	}
	return scheduleRecomposeByQuery(ctx, c, tx, `SELECT node FROM mesh.assignments WHERE module = $1`, module)
}

// KeepPathOfVolume adds the rule that belongs to the volume of a kept path. It ignores other volumes.
func KeepPathOfVolume(ctx context.Context, c *extension.Context, tx pgx.Tx, module, volume string) error {
	if container, kept, ok := written.ParseVolumeName(volume); ok && written.CheckKeepable(kept) == nil {
		return SetPathRule(ctx, c, tx, module, api.PathRule{Container: container, Path: kept, Keep: true})
	}
	return nil
}

func forgetPathRules(ctx context.Context, tx pgx.Tx, module string) error {
	return store.Exec(ctx, tx, "delete the kept and discarded paths of "+module,
		`WITH rules AS (DELETE FROM mesh.path_rules WHERE module = $1) DELETE FROM mesh.unchecked_modules WHERE module = $1`, module)
}
