package postgres

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/programs/provider/grants"
)

// The kinds of managed role. The first release of the provisioner knows only perNodeRole, and leaves the
// others alone.
const (
	perNodeRole = "grant"    // logs in, and owns the database of the same name
	sharedLogin = "login"    // logs in, and acts as the owner of a shared database
	ownerRole   = "database" // owns a shared database, and cannot log in
)

// label describes a managed role. It is stored in the role's comment, which consumers cannot change.
type label struct{ kind, module, node, database string }

func labelOf(g grants.Grant) label {
	if g.Shared() {
		return label{sharedLogin, g.Consumer, g.Node, g.Database}
	}
	return label{perNodeRole, g.Consumer, g.Node, g.User}
}

func (l label) String() string {
	text := "mesh " + l.kind + " of " + l.module
	if l.node != "" {
		text += " on " + l.node
	}
	if l.kind == sharedLogin {
		text += " for " + l.database
	}
	return text
}

var roleComment = regexp.MustCompile(`^mesh (grant|login|database) of ([^ ,]+)(?: on ([^ ,]+))?(?: for ([^ ,]+))?(?:, password (.*))?$`)

// role is a PostgreSQL role. Its label is zero unless this provisioner created it.
type role struct {
	label
	digest string // salted hash of the password, to detect a change
	login  bool
}

// holdsDataOf reports whether the databases that the role owns belong to the module.
func (r role) holdsDataOf(module string) bool { return r.module == module && r.kind != sharedLogin }

func (s *server) loadRoles(ctx context.Context) error {
	rows, err := s.conn.Query(ctx, `SELECT rolname, rolcanlogin, coalesce(shobj_description(oid, 'pg_authid'), '') FROM pg_roles`)
	if err != nil {
		return err
	}
	var name, comment string
	var login bool
	_, err = pgx.ForEachRow(rows, []any{&name, &login, &comment}, func() error {
		var r role
		if m := roleComment.FindStringSubmatch(comment); m != nil {
			r = role{label: label{m[1], m[2], m[3], m[4]}, digest: m[5], login: login}
		}
		if r.kind != sharedLogin {
			r.database = name
		}
		s.roles[name] = r
		return nil
	})
	return err
}

// ensureLogin creates or updates a grant's role.
func (s *server) ensureLogin(ctx context.Context, g grants.Grant) error {
	old, exists := s.roles[g.User]
	wanted := role{label: labelOf(g), digest: passwordDigest(rand.Text(), g.Password), login: true}
	verb := "ALTER"
	switch {
	case !exists:
		verb = "CREATE"
	case old.kind == "":
		return grants.Refuse("role %s already exists and is not managed by Mesh", g.User)
	case old.kind != wanted.kind || old.module != wanted.module:
		return grants.Refuse("role %s already exists as the %s", g.User, old.label)
	case old.label == wanted.label && old.login && digestMatchesPassword(old.digest, g.Password):
		return nil
	}
	name := quoteName(g.User)
	statements := []string{
		verb + " ROLE " + name + " LOGIN NOSUPERUSER NOCREATEDB NOCREATEROLE NOREPLICATION PASSWORD " + quoteLiteral(scramVerifier(g.Password)),
		"COMMENT ON ROLE " + name + " IS " + quoteLiteral(wanted.String()+", password "+wanted.digest),
	}
	if g.Shared() {
		if _, found := s.roles[old.database]; found && old.database != g.Database {
			statements = append(statements, "REVOKE "+quoteName(old.database)+" FROM "+name)
		}
		// Sessions act as the owner, so that every login can alter the tables that another has created.
		statements = append(statements, "GRANT "+quoteName(g.Database)+" TO "+name, "ALTER ROLE "+name+" SET role = "+quoteLiteral(g.Database))
	}
	if err := s.exec(ctx, statements...); err != nil {
		return fmt.Errorf("configure role %s: %w", g.User, err)
	}
	s.roles[g.User] = wanted
	s.log.Info("role login enabled", "role", g.User, "consumer", g.Consumer, "node", g.Node)
	return nil
}

// revokeLogins disables the logins that have no grant, and terminates their connections. A login that was
// only rotated keeps its connections, because requests or jobs may be using them.
func (s *server) revokeLogins(ctx context.Context, all []grants.Grant, unreadable []string) error {
	granted, replicas := map[string]bool{}, map[[3]string]bool{}
	for _, g := range all {
		granted[g.User], replicas[[3]string{g.Consumer, g.Node, g.Database}] = true, true
	}
	var disconnect []string
	for name, r := range s.roles {
		inDoubt := slices.ContainsFunc(unreadable, func(file string) bool { return strings.HasPrefix(file, r.module+"."+r.node+".") })
		if r.kind == "" || r.kind == ownerRole || granted[name] || inDoubt || !s.votes.revoke(name) {
			continue
		}
		if r.login {
			if err := s.exec(ctx, "ALTER ROLE "+quoteName(name)+" NOLOGIN"); err != nil {
				return fmt.Errorf("revoke login of role %s: %w", name, err)
			}
			s.log.Info("role login revoked", "role", name)
		}
		if !replicas[[3]string{r.module, r.node, r.database}] {
			disconnect = append(disconnect, name)
		}
	}
	if _, err := s.conn.Exec(ctx, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = ANY($1::text[])", disconnect); err != nil {
		return fmt.Errorf("terminate the connections of revoked roles: %w", err)
	}
	return nil
}

func quoteName(name string) string { return pgx.Identifier{name}.Sanitize() }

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
