package inventory

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
)

// LoadDatabases sets mesh.Databases and mesh.Shares.
func LoadDatabases(ctx context.Context, q Queryer, mesh *compose.Mesh) error {
	all, err := store.Rows(ctx, q, pgx.RowToStructByPos[compose.Database], "read the modules' databases", `
SELECT module, provision, provider, node, name, shared, chosen, created, node IN (SELECT node FROM mesh.cordoned_nodes)
FROM mesh.databases ORDER BY module, provision, provider, node, name`)
	if err != nil {
		return err
	}
	mesh.Databases = map[string][]compose.Database{}
	for _, d := range all {
		mesh.Databases[d.Module] = append(mesh.Databases[d.Module], d)
	}
	mesh.Shares, err = Shares(ctx, q)
	return err
}

// RecordDatabase stores a database. If it is already recorded, only Shared can change, and only to true.
func RecordDatabase(ctx context.Context, tx pgx.Tx, d compose.Database) error {
	return store.Exec(ctx, tx, "record database "+d.Name+" of module "+d.Module, `
INSERT INTO mesh.databases AS d (module, provision, provider, node, name, shared, chosen, created) VALUES ($1, $2, $3, $4, $5, $6, $7, $8)
ON CONFLICT (module, provision, provider, node, name) DO UPDATE SET shared = d.shared OR excluded.shared`,
		d.Module, d.Provision, d.Provider, d.Node, d.Name, d.Shared, d.Chosen, d.Exists)
}

// ConfirmDatabase records that the provider has created a database.
func ConfirmDatabase(ctx context.Context, tx pgx.Tx, d compose.Database) error {
	return store.Exec(ctx, tx, "confirm database "+d.Name+" of module "+d.Module, `
UPDATE mesh.databases SET created = true WHERE (module, provision, provider, node, name) = ($1, $2, $3, $4, $5) AND NOT created`,
		d.Module, d.Provision, d.Provider, d.Node, d.Name)
}

// ForgetDatabase deletes the record of a database. It does not affect the data.
func ForgetDatabase(ctx context.Context, tx pgx.Tx, d compose.Database) error {
	return store.Exec(ctx, tx, "delete the record of database "+d.Name+" of module "+d.Module,
		`DELETE FROM mesh.databases WHERE (module, provision, provider, node, name) = ($1, $2, $3, $4, $5)`,
		d.Module, d.Provision, d.Provider, d.Node, d.Name)
}

// HasNumberedRedisURL reports whether the URL of a module's Redis database must end in /0, as it did in earlier releases.
func HasNumberedRedisURL(ctx context.Context, q Queryer, module string) (numbered bool, _ error) {
	return store.Value[bool](ctx, q, "read the form of the Redis URL of module "+module,
		`SELECT EXISTS (SELECT FROM mesh.numbered_redis_urls WHERE module = $1)`, module)
}

// KeepNumberedRedisURL makes [HasNumberedRedisURL] true for a module that is recreated from another mesh's backup.
func KeepNumberedRedisURL(ctx context.Context, tx pgx.Tx, module string) error {
	return store.Exec(ctx, tx, "store the form of the Redis URL of module "+module,
		`INSERT INTO mesh.numbered_redis_urls VALUES ($1) ON CONFLICT DO NOTHING`, module)
}

// abandonDatabases lets the modules whose data is on a node start with empty databases. It skips a module
// that also has a database elsewhere, because its replicas would switch to that one.
func abandonDatabases(ctx context.Context, tx pgx.Tx, node string) error {
	return store.Exec(ctx, tx, "delete the records of the databases on node "+node, `
DELETE FROM mesh.databases WHERE node = $1 AND (module, provision) NOT IN (SELECT module, provision FROM mesh.databases WHERE node <> $1)`, node)
}

// keepProvidersOfBlockedModule adds the providers that store a blocked module's data to keepSet, as
// "module@node". The module may be bound to none of them, but its previous version still runs.
func keepProvidersOfBlockedModule(mesh compose.Mesh, placed compose.Placed, keepSet map[string]bool) {
	if !placed.AwaitsDatabase() {
		return
	}
	owners := []string{placed.Assignment.Module}
	for _, owner := range mesh.Shares[placed.Assignment.Module] {
		owners = append(owners, owner)
	}
	for _, owner := range owners {
		for _, d := range mesh.Databases[owner] {
			keepSet[d.Location()] = true
		}
	}
}

// InvalidateDatabaseUsers schedules new declarations for the nodes of a module, and of the modules that share
// its databases.
func InvalidateDatabaseUsers(ctx context.Context, c *extension.Context, tx pgx.Tx, module string) error {
	return scheduleRecomposeByQuery(ctx, c, tx, `
SELECT DISTINCT node FROM mesh.assignments WHERE module = $1 OR module IN (SELECT module FROM mesh.database_shares WHERE owner = $1)`, module)
}

// IncompleteData returns the reason not to run each module whose own or shared data a restore or move has yet to put in place.
func IncompleteData(ctx context.Context, q Queryer) (map[string]*api.Error, error) {
	incomplete, err := moduledata.ReadIncomplete(ctx, q)
	if err != nil {
		return nil, err
	}
	if len(incomplete) == 0 {
		return nil, nil
	}
	shares, err := Shares(ctx, q)
	return incomplete.WithSharers(shares), err
}

// CheckDataComplete returns the module's entry of [IncompleteData], if it has one.
func CheckDataComplete(ctx context.Context, q Queryer, module string) error {
	refusals, err := IncompleteData(ctx, q)
	if err != nil {
		return err
	}
	if refusal := refusals[module]; refusal != nil {
		return refusal
	}
	return nil
}
