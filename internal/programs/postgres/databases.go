package postgres

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/programs/provider/grants"
)

type database struct {
	owner string
	open  bool // it allows connections
}

func (s *server) loadDatabases(ctx context.Context) error {
	rows, err := s.conn.Query(ctx, "SELECT datname, pg_get_userbyid(datdba), datallowconn FROM pg_database")
	if err != nil {
		return err
	}
	var name string
	var d database
	_, err = pgx.ForEachRow(rows, []any{&name, &d.owner, &d.open}, func() error {
		s.databases[name] = d
		return nil
	})
	return err
}

// checkMayCreate refuses a shared grant that would give a module an empty database in place of its data.
func (s *server) checkMayCreate(g grants.Grant) error {
	if _, exists := s.databases[g.Database]; exists {
		return nil
	}
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(s.databases)), func(name string) bool {
		return !s.roles[s.databases[name].owner].holdsDataOf(g.Owner)
	})
	return g.CheckMayCreate(others, "")
}

// ensureOwner creates the role that owns a shared database. A per-node database keeps its owner.
func (s *server) ensureOwner(ctx context.Context, g grants.Grant) error {
	owner, exists := s.roles[g.Database]
	_, databaseExists := s.databases[g.Database]
	switch {
	case owner.holdsDataOf(g.Owner):
		return nil
	case exists || databaseExists:
		return grants.Refuse("a role or database named %s exists and does not belong to module %s; use another name: mesh database use %[2]s %[2]s_db --empty",
			g.Database, g.Owner)
	}
	owner.label = label{kind: ownerRole, module: g.Owner, database: g.Database}
	name := quoteName(g.Database)
	if err := s.exec(ctx, "CREATE ROLE "+name+" NOLOGIN", "COMMENT ON ROLE "+name+" IS "+quoteLiteral(owner.String())); err != nil {
		return fmt.Errorf("create role %s: %w", g.Database, err)
	}
	s.roles[g.Database] = owner
	return nil
}

// ensureDatabases creates a shared grant's main and extra databases, with its extensions in each.
func (s *server) ensureDatabases(ctx context.Context, g grants.Grant) error {
	for _, name := range append([]string{g.Database}, g.ExtraDatabases()...) {
		if _, exists := s.databases[name]; !exists && name != g.Database {
			if err := g.CheckMayCreateExtra(name); err != nil {
				return err
			}
		}
		if err := s.ensureDatabase(ctx, g, name, g.Database); err != nil {
			return err
		}
		if err := s.installExtensions(ctx, g, name); err != nil {
			return err
		}
	}
	return nil
}

// needsICUSQL is true if the server's default sorts by code point, and it can use ICU instead.
const needsICUSQL = `
SELECT EXISTS (SELECT FROM pg_database d, pg_collation WHERE datname = 'template0' AND to_jsonb(d)->>'datlocprovider' = 'c'
  AND datcollate ~ '^(C|POSIX)($|[.])' AND encoding = pg_char_to_encoding('UTF8') AND collname = 'und-x-icu')`

func (s *server) createDatabase(ctx context.Context, g grants.Grant, name, owner string) error {
	var needsICU bool
	if err := s.conn.QueryRow(ctx, needsICUSQL).Scan(&needsICU); err != nil {
		return err
	}
	statement := "CREATE DATABASE " + quoteName(name) + " OWNER " + quoteName(owner) + " ALLOW_CONNECTIONS false"
	if needsICU && g.Wishes["collation"] == "icu" {
		statement += " TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'und'"
	}
	return s.exec(ctx, statement)
}

func (s *server) ensureDatabase(ctx context.Context, g grants.Grant, name, owner string) error {
	quoted := quoteName(name)
	switch d, exists := s.databases[name]; {
	case !exists:
		if err := s.createDatabase(ctx, g, name, owner); err != nil {
			return fmt.Errorf("create database %s: %w", name, err)
		}
	case d.owner != owner:
		return grants.Refuse("database %s is already owned by role %s", name, d.owner)
	case d.open:
		return nil
	}
	// A new database is closed until public access is revoked. If the provisioner stops in between, the next
	// pass resumes here.
	if err := s.exec(ctx, "REVOKE ALL ON DATABASE "+quoted+" FROM PUBLIC", "ALTER DATABASE "+quoted+" ALLOW_CONNECTIONS true"); err != nil {
		return fmt.Errorf("restrict access to database %s: %w", name, err)
	}
	s.databases[name] = database{owner: owner, open: true}
	s.log.Info("database created", "database", name, "role", owner)
	return nil
}
