package provider

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/programs/provider/grants"
)

// resyncInterval is how often unchanged grants are applied again, which repairs external changes.
const resyncInterval = time.Minute

type state struct {
	Owners map[string]string `json:"owners"` // modules by database
	Logins map[string]login  `json:"logins"` // by user
}

type login struct {
	Consumer string `json:"consumer"`
	Node     string `json:"node"`
	Database string `json:"database"`
	Revoked  bool   `json:"revoked,omitempty"`
	Closed   bool   `json:"closed,omitempty"` // its connections have been closed too
}

func loginOf(g grants.Grant) login {
	return login{Consumer: g.Consumer, Node: g.Node, Database: g.Database}
}

// reconciler makes a server's databases and logins match a grants directory.
type reconciler struct {
	provision       string
	server          Server
	data, directory string
	log             *slog.Logger

	state     state
	databases []string // that exist
	applied   []grants.Grant
	appliedAt time.Time // of the last pass without an error
}

func (r *reconciler) stateFile() string { return filepath.Join(r.data, "state.json") }

func (r *reconciler) loadState() error {
	r.state = state{Owners: map[string]string{}, Logins: map[string]login{}}
	if err := files.ReadJSON(r.stateFile(), &r.state); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// change stores a change of the state, and discards it if that fails.
func (r *reconciler) change(apply func(state)) error {
	next := state{Owners: maps.Clone(r.state.Owners), Logins: maps.Clone(r.state.Logins)}
	if apply(next); reflect.DeepEqual(next, r.state) {
		return nil
	}
	if err := files.WriteJSON(r.stateFile(), next); err != nil {
		return err
	}
	r.state = next
	return nil
}

// reconcile runs one pass. An error with one grant does not block the others.
func (r *reconciler) reconcile(ctx context.Context) (err error) {
	all, unreadable, readErr := grants.Read(r.directory)
	if readErr != nil && unreadable == nil {
		return readErr // the directory is unreadable, which is not a revocation
	}
	drops := grants.ReadDropRequests(r.directory)
	if readErr == nil && len(drops) == 0 && reflect.DeepEqual(all, r.applied) && time.Since(r.appliedAt) < resyncInterval {
		return nil
	}
	r.appliedAt = time.Time{}
	if r.databases, err = r.server.Databases(ctx); err != nil {
		return errors.Join(readErr, err)
	}
	problems := []error{readErr, grants.RemoveStaleReceipts(r.directory)}
	for _, g := range all {
		problems = append(problems, g.File.Respond(r.applyGrant(ctx, g)))
	}
	problems = append(problems, r.revokeLogins(ctx, all, unreadable))
	for _, request := range drops {
		if err = request.CheckUnused(all, unreadable); err == nil {
			err = r.dropDatabase(ctx, request)
		}
		problems = append(problems, request.File.Respond(err))
	}
	if err = errors.Join(problems...); err == nil {
		r.applied, r.appliedAt = all, time.Now()
	}
	return err
}

func (r *reconciler) applyGrant(ctx context.Context, g grants.Grant) error {
	if !g.Shared() {
		return grants.Refuse("this provider accepts only shared grants; upgrade the controller")
	}
	if err := r.ensureDatabase(ctx, g); err != nil {
		return err
	}
	if err := r.ensureExtras(ctx, g); err != nil {
		return err
	}
	if err := r.change(func(s state) { s.Logins[g.User] = loginOf(g) }); err != nil {
		return err
	}
	return r.server.Enable(ctx, g)
}

func (r *reconciler) ensureDatabase(ctx context.Context, g grants.Grant) error {
	useFlags, exists := " --provision "+r.provision, slices.Contains(r.databases, g.Database)
	switch owner, owned := r.state.Owners[g.Database]; {
	case owner != g.Owner && (owned || exists):
		return grants.Refuse("a database named %s exists and does not belong to module %s; use another name: mesh database use %[2]s %[2]s_db%[3]s --empty",
			g.Database, g.Owner, useFlags)
	case exists:
		return nil
	}
	others := slices.DeleteFunc(slices.Clone(r.databases), func(name string) bool { return r.state.Owners[name] != g.Owner })
	if err := g.CheckMayCreate(others, useFlags); err != nil {
		return err
	}
	return r.createDatabase(ctx, g.Database, g.Owner)
}

func (r *reconciler) ensureExtras(ctx context.Context, g grants.Grant) error {
	for _, name := range g.ExtraDatabases() {
		if slices.Contains(r.databases, name) {
			continue
		}
		if err := g.CheckMayCreateExtra(name); err != nil {
			return err
		}
		if err := r.createDatabase(ctx, name, g.Owner); err != nil {
			return err
		}
	}
	return nil
}

func (r *reconciler) createDatabase(ctx context.Context, name, owner string) error {
	if err := r.change(func(s state) { s.Owners[name] = owner }); err != nil {
		return err
	}
	if err := r.server.CreateDatabase(ctx, name); err != nil {
		return fmt.Errorf("create database %s: %w", name, err)
	}
	r.databases = append(r.databases, name)
	r.log.Info("database created", "database", name, "module", owner)
	return nil
}

// revokeLogins disables the logins that have no grant, and closes their connections. A login that was only rotated keeps its
// connections, because requests or jobs may be using them.
func (r *reconciler) revokeLogins(ctx context.Context, all []grants.Grant, unreadable []string) error {
	var problems []error
	for user, l := range r.state.Logins {
		granted := slices.ContainsFunc(all, func(g grants.Grant) bool { return g.User == user })
		inDoubt := slices.ContainsFunc(unreadable, func(file string) bool { return strings.HasPrefix(file, l.Consumer+"."+l.Node+".") })
		rotated := slices.ContainsFunc(all, func(g grants.Grant) bool {
			return g.Consumer == l.Consumer && g.Node == l.Node && g.Database == l.Database
		})
		if done := l.Closed || (l.Revoked && rotated); done || granted || inDoubt {
			continue
		}
		if err := r.server.Revoke(ctx, user, !rotated); err != nil {
			problems = append(problems, fmt.Errorf("revoke login %s: %w", user, err))
			continue
		}
		r.log.Info("login revoked", "user", user)
		l.Revoked, l.Closed = true, !rotated
		problems = append(problems, r.change(func(s state) { s.Logins[user] = l }))
	}
	return errors.Join(problems...)
}

func (r *reconciler) dropDatabase(ctx context.Context, request grants.DropRequest) error {
	name := request.Database
	if r.state.Owners[name] != request.Owner {
		if slices.Contains(r.databases, name) {
			return grants.Refuse("database %s does not belong to module %s", name, request.Owner)
		}
		return nil
	}
	for _, extra := range grants.ExtrasOf(name, r.databases...) {
		if err := r.server.DropDatabase(ctx, grants.ExtraName(name, extra), nil); err != nil {
			return fmt.Errorf("drop the extra database %s of %s: %w", extra, name, err)
		}
	}
	users := slices.DeleteFunc(slices.Sorted(maps.Keys(r.state.Logins)), func(user string) bool { return r.state.Logins[user].Database != name })
	if err := r.server.DropDatabase(ctx, name, users); err != nil {
		return fmt.Errorf("drop database %s: %w", name, err)
	}
	r.log.Info("database dropped", "database", name, "module", request.Owner)
	return r.change(func(s state) {
		maps.DeleteFunc(s.Owners, func(other, _ string) bool { return other == name || grants.ExtrasOf(name, other) != nil })
		maps.DeleteFunc(s.Logins, func(_ string, l login) bool { return l.Database == name })
	})
}
