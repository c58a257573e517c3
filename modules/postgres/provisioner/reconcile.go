package main

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
)

// appliedState holds the inputs and time of the last fully successful reconciliation.
type appliedState struct {
	password string // the PostgreSQL superuser's password
	grants   []grant
	at       time.Time
}

// resyncIntervals is the number of reconcile intervals after which reconcileGrants rechecks PostgreSQL's
// roles and databases, even if no credential has changed.
const resyncIntervals = 30

// reconcileGrants makes PostgreSQL's roles and databases match the consumer credentials in the grants
// directory. An error with one credential does not block the others. If nothing has changed since a recent
// successful run, reconcileGrants returns without connecting to PostgreSQL.
func reconcileGrants(ctx context.Context, o options, last *appliedState, log *slog.Logger) error {
	grants, unreadable, readErr := readGrants(o.grants)
	password, err := readSuperuserPassword(o)
	if err != nil {
		return errors.Join(readErr, err)
	}
	if readErr == nil && time.Since(last.at) < resyncIntervals*o.interval && password == last.password && reflect.DeepEqual(grants, last.grants) {
		return nil
	}
	if grants == nil && readErr != nil && unreadable == nil {
		return readErr // the grants directory is unreadable; do not mistake that for all grants being revoked
	}
	conn, err := connectAsSuperuser(ctx, o, password, log)
	if err != nil {
		return errors.Join(readErr, err)
	}
	defer conn.Close(context.WithoutCancel(ctx))
	// Take a lock, because an old and a new provisioner container may run at the same time and would race to
	// create the same roles.
	var locked bool
	if err := conn.QueryRow(ctx, "SELECT pg_try_advisory_lock(hashtext('mesh provisioner'))").Scan(&locked); err != nil {
		return errors.Join(readErr, err)
	}
	if !locked {
		return errors.Join(readErr, errors.New("another provisioner holds the lock on this PostgreSQL server; retrying"))
	}
	roles, err := listManagedRoles(ctx, conn)
	if err != nil {
		return errors.Join(readErr, err)
	}
	problems := []error{readErr}
	for _, g := range grants {
		problems = append(problems, applyGrant(ctx, conn, g, roles, log))
		delete(roles, g.User)
	}
	for name, r := range roles {
		consumer := strings.Replace(strings.TrimPrefix(r.label, labelPrefix), " on ", ".", 1)
		if r.login && !slices.Contains(unreadable, consumer) {
			problems = append(problems, revokeLogin(ctx, conn, name, log))
		}
	}
	err = errors.Join(problems...)
	if err == nil {
		*last = appliedState{password: password, grants: grants, at: time.Now()}
	}
	return err
}

// role is a PostgreSQL role that this provisioner created.
type role struct {
	label, digest string
	login         bool
}

// listManagedRoles returns the PostgreSQL roles that Mesh manages: those whose COMMENT starts with
// labelPrefix. The comment also holds a salted hash of the role's password, so that the provisioner can tell
// whether the password needs updating.
func listManagedRoles(ctx context.Context, conn *pgx.Conn) (map[string]role, error) {
	rows, err := conn.Query(ctx, `
		SELECT rolname, rolcanlogin, shobj_description(oid, 'pg_authid')
		FROM pg_roles WHERE starts_with(shobj_description(oid, 'pg_authid'), $1)`, labelPrefix)
	if err != nil {
		return nil, fmt.Errorf("list PostgreSQL roles managed by Mesh: %w", err)
	}
	roles := map[string]role{}
	var name, comment string
	var login bool
	_, err = pgx.ForEachRow(rows, []any{&name, &login, &comment}, func() error {
		label, digest, _ := strings.Cut(comment, ", password ")
		roles[name] = role{label: label, digest: digest, login: login}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list PostgreSQL roles managed by Mesh: %w", err)
	}
	return roles, nil
}

func applyGrant(ctx context.Context, conn *pgx.Conn, g grant, roles map[string]role, log *slog.Logger) error {
	existing, managed := roles[g.User]
	if !managed {
		var taken bool
		if err := conn.QueryRow(ctx, "SELECT EXISTS (SELECT FROM pg_roles WHERE rolname = $1)", g.User).Scan(&taken); err != nil {
			return fmt.Errorf("check whether the role for module %s exists: %w", g.Consumer, err)
		}
		if taken {
			return fmt.Errorf("apply grant for module %s: role %s already exists and is not managed by Mesh", g.Consumer, g.User)
		}
	}
	if existing.label != g.roleLabel() || !existing.login || !digestMatchesPassword(existing.digest, g.Password) {
		if err := createOrUpdateRole(ctx, conn, g, managed); err != nil {
			return fmt.Errorf("apply grant for module %s: configure role %s: %w", g.Consumer, g.User, err)
		}
		log.Info("role login enabled", "role", g.User, "consumer", g.Consumer, "node", g.Node)
	}
	if err := ensureDatabase(ctx, conn, g, log); err != nil {
		return fmt.Errorf("apply grant for module %s: set up database %s: %w", g.Consumer, g.Database, err)
	}
	return nil
}

// createOrUpdateRole writes role, password and comment in one transaction.
func createOrUpdateRole(ctx context.Context, conn *pgx.Conn, g grant, exists bool) error {
	tx, err := conn.Begin(ctx)
	if err != nil {
		return err
	}
	defer tx.Rollback(context.WithoutCancel(ctx))
	verb := "CREATE"
	if exists {
		verb = "ALTER"
	}
	name := pgx.Identifier{g.User}.Sanitize()
	for _, statement := range []string{
		verb + " ROLE " + name + " LOGIN NOSUPERUSER NOCREATEDB NOCREATEROLE NOREPLICATION PASSWORD " + quoteLiteral(scramVerifier(g.Password)),
		"COMMENT ON ROLE " + name + " IS " + quoteLiteral(g.roleLabel()+", password "+passwordDigest(rand.Text(), g.Password)),
	} {
		if _, err := tx.Exec(ctx, statement); err != nil {
			return err
		}
	}
	return tx.Commit(ctx)
}

func ensureDatabase(ctx context.Context, conn *pgx.Conn, g grant, log *slog.Logger) error {
	var owner string
	var open bool
	err := conn.QueryRow(ctx, "SELECT pg_get_userbyid(datdba), datallowconn FROM pg_database WHERE datname = $1", g.Database).Scan(&owner, &open)
	missing := errors.Is(err, pgx.ErrNoRows)
	switch {
	case err != nil && !missing:
		return err
	case !missing && owner != g.User:
		return fmt.Errorf("the database is already owned by role %s", owner)
	case !missing && open:
		return nil
	}
	database, user := pgx.Identifier{g.Database}.Sanitize(), pgx.Identifier{g.User}.Sanitize()
	// Revoke public access before allowing connections. If the provisioner stops in between, the database
	// stays closed, and the next reconcile pass runs both statements again.
	statements := []string{
		"REVOKE ALL ON DATABASE " + database + " FROM PUBLIC",
		"ALTER DATABASE " + database + " ALLOW_CONNECTIONS true",
	}
	if missing {
		statements = slices.Insert(statements, 0, "CREATE DATABASE "+database+" OWNER "+user+" ALLOW_CONNECTIONS false")
	}
	for _, statement := range statements {
		if _, err := conn.Exec(ctx, statement); err != nil {
			return err
		}
	}
	log.Info("database created", "database", g.Database, "role", g.User)
	return nil
}

func revokeLogin(ctx context.Context, conn *pgx.Conn, name string, log *slog.Logger) error {
	if _, err := conn.Exec(ctx, "ALTER ROLE "+pgx.Identifier{name}.Sanitize()+" NOLOGIN"); err != nil {
		return fmt.Errorf("revoke login of role %s: %w", name, err)
	}
	if _, err := conn.Exec(ctx, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = $1", name); err != nil {
		return fmt.Errorf("terminate connections of role %s: %w", name, err)
	}
	log.Info("role login revoked", "role", name)
	return nil
}

// quoteLiteral quotes a string for an SQL statement that does not support parameters.
func quoteLiteral(text string) string {
	return "'" + strings.ReplaceAll(text, "'", "''") + "'"
}

// passwordDigest returns "salt:sha256(salt+password)". Passwords are long and random, so the digest is safe
// to store in a publicly readable role comment.
func passwordDigest(salt, password string) string {
	sum := sha256.Sum256([]byte(salt + password))
	return salt + ":" + hex.EncodeToString(sum[:])
}

func digestMatchesPassword(digest, password string) bool {
	salt, _, found := strings.Cut(digest, ":")
	return found && passwordDigest(salt, password) == digest
}
