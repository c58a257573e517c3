package inventory

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// Shares returns the owners of the databases that modules share, keyed by module and then by provision.
func Shares(ctx context.Context, q Queryer) (map[string]map[string]string, error) {
	shares := map[string]map[string]string{}
	var module, provision, owner string
	rows, err := q.Query(ctx, `SELECT module, provision, owner FROM mesh.database_shares`)
	if err != nil {
		return nil, fmt.Errorf("read shared databases: %w", err)
	}
	_, err = pgx.ForEachRow(rows, []any{&module, &provision, &owner}, func() error {
		if shares[module] == nil {
			shares[module] = map[string]string{}
		}
		shares[module][provision] = owner
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read shared databases: %w", err)
	}
	return shares, nil
}

// ShareResources returns the modules that a caller needs permission for, to share their databases.
func ShareResources(owners map[string]string) []extension.Resource {
	var resources []extension.Resource
	for _, owner := range slices.Sorted(maps.Values(owners)) {
		if owner != "" {
			resources = append(resources, extension.Resource{Type: "module", ID: owner})
		}
	}
	return resources
}

// SetShares makes all replicas of a module use other modules' databases. owners is keyed by provision. An
// empty owner returns the module to its own database, and omitted provisions do not change.
func SetShares(ctx context.Context, c *extension.Context, tx pgx.Tx, module string, owners map[string]string) error {
	if len(owners) == 0 {
		return nil
	}
	if err := lockModules(ctx, c, tx, append(slices.Collect(maps.Values(owners)), module)...); err != nil {
		return err
	}
	mesh, err := Mesh(ctx, tx)
	if err != nil {
		return err
	}
	for _, provision := range slices.Sorted(maps.Keys(owners)) {
		if err := setShare(ctx, tx, mesh, module, provision, owners[provision]); err != nil {
			return fmt.Errorf("share %s with module %s: %w", provision, module, err)
		}
	}
	return InvalidateDatabaseUsers(ctx, c, tx, module)
}

func setShare(ctx context.Context, tx pgx.Tx, mesh compose.Mesh, module, provision, owner string) error {
	switch owner {
	case mesh.Shares[module][provision]:
		return nil
	case "", module:
		_, err := tx.Exec(ctx, `DELETE FROM mesh.database_shares WHERE module = $1 AND provision = $2`, module, provision)
		return err
	}
	// A mesh.json may name both modules before their repository has been read.
	_, built := mesh.Manifests[module]
	known, err := Known(ctx, tx, owner)
	if err != nil {
		return err
	}
	ownerMissing := built && !known
	if ownerMissing || !namePattern.MatchString(owner) {
		return &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("cannot share %s: there is no module %q", provision, owner), Remedy: "mesh database ls"}
	}
	if problem := shareProblem(mesh, module, provision, owner); problem != "" {
		return &api.Error{
			Code: api.CodeConflict, Message: fmt.Sprintf("%s cannot share %s=%s: %s", module, provision, owner, problem), Remedy: "mesh database ls",
		}
	}
	_, err = tx.Exec(ctx, `
INSERT INTO mesh.database_shares (module, provision, owner) VALUES ($1, $2, $3)
ON CONFLICT (module, provision) DO UPDATE SET owner = excluded.owner`, module, provision, owner)
	return err
}

// shareProblem returns why module cannot use owner's database, or "".
func shareProblem(mesh compose.Mesh, module, provision, owner string) string {
	for _, name := range []string{module, owner} {
		manifest, built := mesh.Manifests[name]
		if built && !slices.ContainsFunc(manifest.Document.Requires, func(r schema.Requirement) bool { return r.Name == provision }) {
			return name + " does not require " + provision
		}
	}
	if other := mesh.Shares[owner][provision]; other != "" {
		return owner + " itself uses the database of " + other
	}
	for _, other := range slices.Sorted(maps.Keys(mesh.Shares)) {
		if mesh.Shares[other][provision] == module {
			return other + " uses the database of " + module
		}
	}
	if len(mesh.DatabasesOf(module, provision)) > 0 && len(mesh.DatabasesOf(owner, provision)) == 0 {
		return "it has data, and " + owner + " has no database yet"
	}
	return ""
}

// DeleteShares removes an unassigned module's access to other modules' databases.
func DeleteShares(ctx context.Context, tx pgx.Tx, module string) error {
	return store.Exec(ctx, tx, "delete the database shares of module "+module, `DELETE FROM mesh.database_shares WHERE module = $1`, module)
}
