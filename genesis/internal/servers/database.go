package servers

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/schema"
)

// Names of the database and its roles. Each role can write only its own schema.
const (
	databaseName   = "mesh"
	controllerRole = "mesh_controller"
	catalogueRole  = "mesh_catalogue"
)

// PrepareDatabase creates the database and its roles. The controller and the catalogue create their own
// schemas.
func (f *Foundation) PrepareDatabase(ctx context.Context) (string, error) {
	if f.External.HasDatabase() {
		return "external: " + external.Address(f.External.Database), nil
	}
	pool, err := store.WaitOpen(ctx, f.databaseURL("postgres", f.Keys.Superuser, "postgres"))
	if err != nil {
		return "", err
	}
	defer pool.Close()
	for role, password := range map[string]string{controllerRole: f.Keys.ControllerRole, catalogueRole: f.Keys.CatalogueRole} {
		if err := ensureRole(ctx, pool, role, password); err != nil {
			return "", fmt.Errorf("create PostgreSQL role %s: %w", role, err)
		}
	}
	var one int
	err = pool.QueryRow(ctx, `SELECT 1 FROM pg_database WHERE datname = $1`, databaseName).Scan(&one)
	if errors.Is(err, pgx.ErrNoRows) {
		_, err = pool.Exec(ctx, `CREATE DATABASE `+databaseName)
	}
	if err != nil {
		return "", fmt.Errorf("create database %s: %w", databaseName, err)
	}
	grants := `REVOKE ALL ON DATABASE mesh FROM PUBLIC;
GRANT CONNECT, CREATE, TEMPORARY ON DATABASE mesh TO mesh_controller, mesh_catalogue;`
	if _, err := pool.Exec(ctx, grants); err != nil {
		return "", fmt.Errorf("grant privileges on database %s: %w", databaseName, err)
	}
	return "database mesh, with roles for the controller and the catalogue", nil
}

// ensureRole creates a PostgreSQL role, or resets its password if it exists.
func ensureRole(ctx context.Context, pool *store.Pool, role, password string) error {
	var one int
	err := pool.QueryRow(ctx, `SELECT 1 FROM pg_roles WHERE rolname = $1`, role).Scan(&one)
	verb := "ALTER"
	if errors.Is(err, pgx.ErrNoRows) {
		verb = "CREATE"
	} else if err != nil {
		return err
	}
	return pool.Tx(ctx, func(tx pgx.Tx) error {
		return setPassword(ctx, tx, verb+" ROLE "+role+" LOGIN NOSUPERUSER NOCREATEROLE NOCREATEDB", password)
	})
}

// setPassword runs CREATE ROLE or ALTER ROLE with a password. Those accept no bind parameters, so the password is inlined; it is
// URL-safe base64 and needs no escaping.
func setPassword(ctx context.Context, tx pgx.Tx, statement, password string) error {
	if strings.ContainsAny(password, `'\`) {
		return errors.New("password must not contain a quote or a backslash")
	}
	// Disable PostgreSQL's logging of failed statements, because the role statement contains the password.
	_, err := tx.Exec(ctx, fmt.Sprintf(`SET LOCAL log_min_error_statement = panic;
%s PASSWORD '%s'`, statement, password))
	return err
}

// databaseCredential returns the credential for connecting to the database as role. An external database has
// one login for all roles, because creating roles needs privileges that a managed service may not grant.
func (f *Foundation) databaseCredential(role, password string) schema.Credential {
	if f.External.HasDatabase() {
		return f.External.Database
	}
	return schema.Credential{
		URL:  f.databaseURL(role, password, databaseName),
		Host: f.Address, Port: f.Ports.Postgres, User: role, Password: password, Database: databaseName, CA: string(f.Keys.CAPEM),
	}
}

// databaseURL returns a connection URL for Mesh's own PostgreSQL server. TLS is required if the server runs
// as a process. It is optional for a container, because the postgres module does not enable TLS by default.
func (f *Foundation) databaseURL(user, password, database string) string {
	mode := "require"
	if f.Containers {
		mode = "prefer"
	}
	return (&url.URL{
		Scheme: "postgres", User: url.UserPassword(user, password), Path: "/" + database,
		Host: f.Address + ":" + strconv.Itoa(f.Ports.Postgres), RawQuery: "sslmode=" + mode,
	}).String()
}

// ControllerDatabase returns the controller's database credential.
func (f *Foundation) ControllerDatabase() schema.Credential {
	return f.databaseCredential(controllerRole, f.Keys.ControllerRole)
}

// CatalogueDatabase returns the catalogue's database credential.
func (f *Foundation) CatalogueDatabase() schema.Credential {
	return f.databaseCredential(catalogueRole, f.Keys.CatalogueRole)
}

// Databases returns the connection URLs of the mesh's database. In an external database, the owner takes the
// place of the superuser.
func (f *Foundation) Databases() (reconcile.Databases, error) {
	if f.External.HasDatabase() {
		owner, err := store.CredentialURL(f.External.Database)
		return reconcile.Databases{Controller: owner, Catalogue: owner, Superuser: owner}, err
	}
	return reconcile.Databases{
		Controller: f.ControllerDatabase().URL, Catalogue: f.CatalogueDatabase().URL,
		Superuser: f.databaseURL("postgres", f.Keys.Superuser, databaseName),
	}, nil
}
