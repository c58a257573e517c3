package mysql

import (
	"context"

	"github.com/mesh-control/mesh/internal/programs/provider/grants"
)

// Extras returns the full names of a database's extra ones.
func (c client) Extras(ctx context.Context, main string) (names []string, _ error) {
	all, err := c.query(ctx, "SHOW DATABASES")
	if err != nil {
		return nil, err
	}
	for _, extra := range grants.ExtrasOf(main, all...) {
		names = append(names, grants.ExtraName(main, extra))
	}
	return names, nil
}

// CreateExtra also gives the logins access, because a restore starts the module before the provider's next pass.
func (t tool) CreateExtra(ctx context.Context, main, name string) error {
	users, err := t.query(ctx, "SELECT User FROM mysql.db WHERE Host = '%' AND Db = "+quoteLiteral(privilegePattern(main)))
	if err != nil {
		return err
	}
	statements := []string{"CREATE DATABASE IF NOT EXISTS " + quoteName(name)}
	for _, user := range users {
		statements = append(statements, grantAll(name, loginAccount(user)))
	}
	return t.exec(ctx, statements...)
}

func (t tool) DropExtra(ctx context.Context, name string) error {
	tables, err := t.names(ctx, "TABLE_NAME", "information_schema.TABLES WHERE "+equals("TABLE_SCHEMA", name))
	if err != nil {
		return err
	}
	if len(tables) > 0 {
		return nil
	}
	return t.exec(ctx, "DROP DATABASE IF EXISTS "+quoteName(name), "DROP USER IF EXISTS "+loaderAccount(name))
}
