package catalogue

import (
	"context"
	"embed"

	"github.com/mesh-control/mesh/internal/store"
)

// Schema is the database schema that the catalogue owns. No other component writes to it.
const Schema = "catalogue"

//go:embed migrations/*.sql
var migrations embed.FS

//go:embed grants.sql
var grants string

// Migrations returns the migrations of the catalogue's schema, in order.
func Migrations() []store.Migration { return store.Embedded(migrations, Schema) }

// Migrate brings the database schema up to date. If the role mesh_controller exists, Migrate allows it to
// read the tables and to call the catalogue.request_* SQL functions.
func Migrate(ctx context.Context, pool *store.Pool) error {
	if err := store.Migrate(ctx, pool, Schema, Migrations()); err != nil {
		return err
	}
	return store.Exec(ctx, pool, "grant role mesh_controller access to the catalogue schema", grants)
}
