package genesis

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/schema"
)

// Names of the database and its roles. Each role can write only its own schema.
const (
	databaseName   = "mesh"
	controllerRole = "mesh_controller"
	catalogueRole  = "mesh_catalogue"
)

// prepareDatabase creates the database and its roles. The controller and the catalogue create their own
// schemas.
func (in *Installer) prepareDatabase(ctx context.Context) (string, error) {
	pool, err := store.WaitOpen(ctx, in.databaseURL("postgres", in.keys.superuser, "postgres"))
	if err != nil {
		return "", err
	}
	defer pool.Close()
	for role, password := range map[string]string{controllerRole: in.keys.controllerRole, catalogueRole: in.keys.catalogueRole} {
		if err := ensureRole(ctx, pool, role, password); err != nil {
			return "", fmt.Errorf("create role %s: %w", role, err)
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

// ensureRole creates the role, or resets its password to the one in the key file. CREATE ROLE accepts no
// parameters, so the password is inlined; it is URL-safe base64 and needs no escaping.
func ensureRole(ctx context.Context, pool *store.Pool, role, password string) error {
	if strings.ContainsAny(password, `'\`) {
		return errors.New("password must not contain a quote or a backslash")
	}
	var one int
	err := pool.QueryRow(ctx, `SELECT 1 FROM pg_roles WHERE rolname = $1`, role).Scan(&one)
	verb := "ALTER"
	if errors.Is(err, pgx.ErrNoRows) {
		verb = "CREATE"
	} else if err != nil {
		return err
	}
	// PostgreSQL logs failed statements. Turn that off, because this one contains the password.
	_, err = pool.Exec(ctx, fmt.Sprintf(`SET LOCAL log_min_error_statement = panic; %s ROLE %s LOGIN NOSUPERUSER NOCREATEROLE NOCREATEDB PASSWORD '%s'`, verb, role, password))
	return err
}

// databaseCredential returns the credential for connecting to the database as role.
func (in *Installer) databaseCredential(role, password string) schema.Credential {
	return schema.Credential{
		URL:  in.databaseURL(role, password, databaseName),
		Host: in.Address, Port: in.ports.Postgres, User: role, Password: password, Database: databaseName, CA: string(in.keys.caPEM),
	}
}
