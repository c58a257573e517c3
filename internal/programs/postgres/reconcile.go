package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/programs/provider/grants"
)

// appliedState holds the inputs and time of the last fully successful reconciliation.
type appliedState struct {
	password string // the PostgreSQL superuser's password
	keyPair  string
	grants   []grants.Grant
	at       time.Time
}

// resyncIntervals is the number of reconcile intervals after which reconcileGrants rechecks PostgreSQL's
// roles and databases, even if no credential has changed.
const resyncIntervals = 30

// reconcileGrants makes PostgreSQL's roles and databases match the consumer credentials in the grants
// directory. An error with one credential does not block the others. If nothing has changed since a recent
// successful run, reconcileGrants returns without connecting to PostgreSQL.
func reconcileGrants(ctx context.Context, o options, last *appliedState, log *slog.Logger) error {
	all, unreadable, readErr := grants.Read(o.grants)
	password, err := readSuperuserPassword(o)
	if err != nil {
		return errors.Join(readErr, err)
	}
	drops := grants.ReadDropRequests(o.grants)
	keyPair, _ := os.ReadFile(o.tlsFile) // configureTLS reports an error if it needs the file
	unchanged := readErr == nil && len(drops) == 0 && password == last.password && string(keyPair) == last.keyPair && reflect.DeepEqual(all, last.grants)
	if unchanged && time.Since(last.at) < resyncIntervals*o.interval {
		return nil
	}
	if all == nil && readErr != nil && unreadable == nil {
		return readErr // the grants directory is unreadable; do not mistake that for all grants being revoked
	}
	conn, err := connectAsSuperuser(ctx, o, password, log)
	if err != nil {
		return errors.Join(readErr, err)
	}
	defer conn.Close(context.WithoutCancel(ctx))
	if err := lockServer(ctx, conn, o.member != ""); err != nil {
		return errors.Join(readErr, err)
	}
	s := &server{conn: conn, log: log, roles: map[string]role{}, databases: map[string]database{}, allowedExtensions: splitNames(o.extensions)}
	if o.member != "" {
		members, err := listedMembers()
		if err == nil {
			err = s.castVote(ctx, o.member, members, all)
		}
		if err != nil {
			return errors.Join(readErr, err)
		}
	}
	tlsErr := s.configureTLS(ctx, o, password)
	if err := errors.Join(s.loadRoles(ctx), s.loadDatabases(ctx)); err != nil {
		return errors.Join(readErr, tlsErr, fmt.Errorf("list roles and databases: %w", err))
	}
	problems := []error{readErr, tlsErr, grants.RemoveStaleReceipts(o.grants)}
	if tlsErr == nil { // a receipt lets its consumer start, so TLS must work first; revocations need not wait
		problems = append(problems, s.applyGrants(ctx, all))
	}
	problems = append(problems, s.revokeLogins(ctx, all, unreadable))
	for _, request := range drops {
		problems = append(problems, request.File.Respond(s.dropDatabase(ctx, request, all, unreadable)))
	}
	*last = appliedState{}
	if err = errors.Join(problems...); err == nil {
		*last = appliedState{password: password, keyPair: string(keyPair), grants: all, at: time.Now()}
	}
	return err
}

// lockServer keeps provisioners from racing to create the same roles. An old and a new container may run at the same time. The members
// of a cluster always do, so they wait for each other.
func lockServer(ctx context.Context, conn *pgx.Conn, wait bool) error {
	query := "SELECT pg_try_advisory_lock(hashtext('mesh provisioner'))"
	if wait {
		query = "SELECT true FROM pg_advisory_lock(hashtext('mesh provisioner'))"
	}
	var locked bool
	if err := conn.QueryRow(ctx, query).Scan(&locked); err != nil || locked {
		return err
	}
	return errors.New("another provisioner holds the lock on this PostgreSQL server; retrying")
}

// server is a connection to PostgreSQL, with the roles and databases that exist.
type server struct {
	conn      *pgx.Conn
	log       *slog.Logger
	roles     map[string]role
	databases map[string]database
	votes     votes

	allowedExtensions []string
}

// exec runs statements atomically.
func (s *server) exec(ctx context.Context, statements ...string) error {
	_, err := s.conn.Exec(ctx, strings.Join(statements, "; "))
	return err
}

func (s *server) applyGrants(ctx context.Context, all []grants.Grant) error {
	var problems []error
	for _, g := range all {
		if g.Shared() {
			problems = append(problems, g.File.Respond(s.applySharedGrant(ctx, g)))
		} else if err := s.applyPerNodeGrant(ctx, g); err != nil {
			problems = append(problems, fmt.Errorf("apply grant for module %s: %w", g.Consumer, err))
		}
	}
	return errors.Join(problems...)
}

func checkNotReserved(g grants.Grant) error {
	if strings.HasPrefix(g.User, "pg_") || slices.Contains([]string{"postgres", "template0", "template1"}, g.Database) {
		return grants.Refuse("user %q or database %q is reserved by PostgreSQL", g.User, g.Database)
	}
	return nil
}

func (s *server) applySharedGrant(ctx context.Context, g grants.Grant) error {
	if err := cmp.Or(checkNotReserved(g), s.checkMayCreate(g), s.checkExtensions(ctx, g)); err != nil {
		return err
	}
	if err := s.ensureOwner(ctx, g); err != nil {
		return err
	}
	if err := s.ensureDatabases(ctx, g); err != nil {
		return err
	}
	if !s.votes.enable(g) { // the member that completes the majority enables it
		return nil
	}
	return s.ensureLogin(ctx, g)
}

// applyPerNodeGrant refuses a new login if the module has moved to another, shared database. Only a controller
// that was rolled back issues such a grant, and it would give one replica different data.
func (s *server) applyPerNodeGrant(ctx context.Context, g grants.Grant) error {
	if err := checkNotReserved(g); err != nil {
		return err
	}
	var shared []string
	for _, r := range s.roles {
		if r.kind == sharedLogin && r.module == g.Consumer {
			shared = append(shared, r.database)
		}
	}
	if !s.roles[g.User].login && len(shared) > 0 && !slices.Contains(shared, g.Database) {
		return grants.Refuse("the module uses database %s, not %s; upgrade the controller", slices.Min(shared), g.Database)
	}
	if err := s.ensureLogin(ctx, g); err != nil {
		return err
	}
	return s.ensureDatabase(ctx, g, g.Database, g.User)
}
