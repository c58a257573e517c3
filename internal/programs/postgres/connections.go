package postgres

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/programs/provider/grants"
	"github.com/mesh-control/mesh/internal/protocol/connlimits"
)

// Shares of max_connections, in percent, that modules cannot hold.
const (
	sparePercent        = 5  // stays free, for the next client
	controlPlanePercent = 10 // for the controller and the catalogue, even while they are stopped
)

const limitTimeout = 10 * time.Second

// connectionUsage is a snapshot of the server's connections.
type connectionUsage struct {
	maximum, forSuperusers int
	open                   int // of all roles but superusers
	hasControlPlane        bool
	databases              []connlimits.Database
}

func (u connectionUsage) usedByModules() (used int) {
	for _, d := range u.databases {
		used += d.Used
	}
	return used
}

// capacity returns how many connections all modules together may hold.
func (u connectionUsage) capacity() int {
	others := u.open - u.usedByModules()
	if u.hasControlPlane {
		others = max(others, u.maximum*controlPlanePercent/100)
	}
	return u.maximum - u.forSuperusers - others - u.maximum*sparePercent/100
}

// defaultLimit is half of the server, unless there is no other module to protect.
func (u connectionUsage) defaultLimit() int {
	if len(u.databases) == 1 {
		return u.maximum
	}
	return u.maximum / 2
}

// fairLimit returns the highest limit, up to the configured one, at which the modules fit. It assumes that a database near its limit
// would fill a higher one too. Otherwise a lowered limit would rise again as soon as it had worked.
func (u connectionUsage) fairLimit(configured int) int {
	capacity := u.capacity()
	for limit := min(configured, capacity); limit > 1; limit-- {
		demand := 0
		for _, d := range u.databases {
			if d.NearLimit() {
				demand += limit
			} else {
				demand += min(d.Used, limit)
			}
		}
		if demand <= capacity {
			return limit
		}
	}
	return 1
}

// limiter maintains the databases' connection limits. It stays connected, so it also works on a full server.
type limiter struct {
	options
	log  *slog.Logger
	conn *pgx.Conn
}

func (l *limiter) enforce(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, limitTimeout)
	defer cancel()
	if l.conn == nil || l.conn.IsClosed() {
		password, err := readSuperuserPassword(l.options)
		if err != nil {
			return err
		}
		if l.conn, err = dial(ctx, l.options, l.host, strconv.Itoa(l.port), password); err != nil {
			return err
		}
	}
	usage, err := l.readUsage(ctx)
	if err != nil {
		return fmt.Errorf("count the databases' connections: %w", err)
	}
	configured := cmp.Or(l.databaseConnections, usage.defaultLimit())
	limit, isFull := usage.fairLimit(configured), usage.usedByModules() > usage.capacity()
	var nearLimit []connlimits.Database
	for _, d := range usage.databases {
		if isFull && d.Used > limit { // first, because the database's own sessions can block setLimit
			err = errors.Join(err, l.terminateExcess(ctx, d, limit))
		}
		if d.Limit != limit {
			err = errors.Join(err, l.setLimit(ctx, d.Name, limit))
		}
		if d.Limit, d.Lowered = limit, limit < configured; d.NearLimit() {
			nearLimit = append(nearLimit, d)
		}
	}
	return errors.Join(err, l.limitExtras(ctx, usage.databases, limit), l.report(nearLimit))
}

const (
	// isExtraSQL is true if d is an extra database. Its owner has the name of the main one, to which its connections count.
	isExtraSQL = `(strpos(d.datname, '__') > 0 AND starts_with(d.datname, left(pg_get_userbyid(d.datdba), 23)))`
	// limitExtrasSQL returns the statements that give the limit $2 to the extra databases of those in $1. Their logins get it too,
	// because PostgreSQL cannot limit the sum of several databases.
	limitExtrasSQL = `
WITH extras AS (SELECT * FROM pg_database d WHERE ` + isExtraSQL + ` AND pg_get_userbyid(datdba) = ANY($1::text[]))
SELECT format('ALTER ROLE %I CONNECTION LIMIT %s', rolname, $2::int) FROM pg_roles r JOIN pg_auth_members m ON m.member = r.oid
WHERE rolcanlogin AND rolconnlimit <> $2 AND pg_get_userbyid(roleid) = ANY($1) AND (rolconnlimit <> -1 OR roleid IN (SELECT datdba FROM extras))
  AND shobj_description(r.oid, 'pg_authid') LIKE 'mesh ` + sharedLogin + ` %'
UNION ALL SELECT format('ALTER DATABASE %I CONNECTION LIMIT %s', datname, $2) FROM extras WHERE datconnlimit NOT IN ($2, -2)`
	clientsSQL = `
WITH clients AS (SELECT a.*, CASE WHEN ` + isExtraSQL + ` THEN pg_get_userbyid(d.datdba) ELSE a.datname END AS main
  FROM pg_stat_activity a JOIN pg_roles r ON r.oid = a.usesysid LEFT JOIN pg_database d ON d.oid = a.datid WHERE backend_type = 'client backend' AND NOT rolsuper)`
	// A limit of -2 marks a database whose removal was interrupted.
	usageSQL = clientsSQL + `
SELECT current_setting('max_connections')::int, current_setting('superuser_reserved_connections')::int, (SELECT count(*) FROM clients),
  EXISTS (SELECT FROM pg_roles WHERE rolname = 'mesh_controller'),
  coalesce(json_agg(json_build_object(
    'name', datname, 'module', module, 'limit', datconnlimit, 'used', (SELECT count(*) FROM clients WHERE main = d.datname)) ORDER BY datname), '[]')
FROM pg_database d, substring(shobj_description(datdba, 'pg_authid') FROM '^mesh (?:grant|database) of ([^ ,]+)') module
WHERE datname = ANY($1::text[]) AND module IS NOT NULL AND datconnlimit <> -2`
	terminateSQL = clientsSQL + `
SELECT pg_terminate_backend(pid) FROM (SELECT pid FROM clients WHERE main = $1
  ORDER BY state = 'idle', state LIKE 'idle in%', state_change DESC OFFSET $2) excess`
)

// readUsage lists only granted databases, and so leaves alone the copies that a restore loads and renames.
func (l *limiter) readUsage(ctx context.Context) (u connectionUsage, err error) {
	all, _, _ := grants.Read(l.grants) // reconcileGrants reports the error
	var names []string
	for _, g := range all {
		names = append(names, g.Database)
	}
	err = l.conn.QueryRow(ctx, usageSQL, names).Scan(&u.maximum, &u.forSuperusers, &u.open, &u.hasControlPlane, &u.databases)
	return u, err
}

func (l *limiter) setLimit(ctx context.Context, database string, limit int) error {
	_, err := l.conn.Exec(ctx, fmt.Sprintf("SET LOCAL lock_timeout = '1s'; ALTER DATABASE %s CONNECTION LIMIT %d", quoteName(database), limit))
	if err != nil {
		return fmt.Errorf("limit the connections of database %s: %w", database, err)
	}
	return nil
}

func (l *limiter) limitExtras(ctx context.Context, databases []connlimits.Database, limit int) error {
	var names, statements []string
	for _, d := range databases {
		names = append(names, d.Name)
	}
	err := l.conn.QueryRow(ctx, "SELECT ARRAY("+limitExtrasSQL+")", names, limit).Scan(&statements)
	for _, statement := range statements {
		_, failure := l.conn.Exec(ctx, "SET LOCAL lock_timeout = '1s'; "+statement)
		err = errors.Join(err, failure)
	}
	if err != nil {
		return fmt.Errorf("limit the connections of extra databases: %w", err)
	}
	return nil
}

// terminateExcess closes the connections above the limit, starting with those that have been idle longest.
func (l *limiter) terminateExcess(ctx context.Context, d connlimits.Database, limit int) error {
	closed, err := l.conn.Exec(ctx, terminateSQL, d.Name, limit)
	if err != nil {
		return fmt.Errorf("close the excess connections of database %s: %w", d.Name, err)
	}
	l.log.Warn("connections closed, because the server is nearly full", "module", d.Module, "database", d.Name, "closed", closed.RowsAffected())
	return nil
}

// maxReported keeps the file below the size that a host reads.
const maxReported = 16

func (l *limiter) report(nearLimit []connlimits.Database) error {
	file := filepath.Join(l.grants, grants.ReceiptsDirectory, connlimits.File)
	if len(nearLimit) == 0 {
		return os.RemoveAll(file)
	}
	slices.SortStableFunc(nearLimit, func(a, b connlimits.Database) int { return b.Used - a.Used })
	text, _ := json.Marshal(nearLimit[:min(len(nearLimit), maxReported)]) // cannot fail for strings and numbers
	err := os.WriteFile(file+".new", text, 0o644)
	if errors.Is(err, fs.ErrNotExist) { // a provider without receipts
		return nil
	}
	if err != nil {
		return err
	}
	return os.Rename(file+".new", file)
}
