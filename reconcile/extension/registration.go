package extension

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

var (
	namePattern       = regexp.MustCompile(`^[a-z][a-z0-9-]{0,63}$`)
	actionPattern     = regexp.MustCompile(`^mesh:[a-z][a-z0-9-]*:[a-z][A-Za-z0-9-]*$`)
	routePattern      = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_-]{0,63}$`)
	reconcilerPattern = regexp.MustCompile(`^[a-z][a-z0-9._-]{0,63}$`)

	reservedNames       = []string{"core", "server", "plugins"}
	reservedRoutes      = []string{"then", "catch", "finally", "toJSON", "constructor", "prototype", "__proto__", "plugins"}
	reservedReconcilers = []string{"command-sweeper", "outbox-dispatch", "event-subscribers"}
)

// registration validates extensions as they are registered. It tracks the names and routes already taken, to
// detect duplicates, and collects all errors.
type registration struct {
	problems    []error
	names       map[string]bool
	routes      map[string]string // name of the extension that registered each API route
	reconcilers map[string]string // name of the extension that registered each reconciler
	actions     map[string]bool
	kinds       map[string]string // name of the extension that registered each host command kind
	nodes       string            // the extension that sets Extension.Nodes
	pools       string
	providers   map[string]string // maps each shared service (a field of Ports) to the name of the extension that implements it
	ports       Ports
	parts       map[string]string // name of the extension that registered each Part, keyed by "kind:id@version"
	allParts    []Part
	cli         map[string]string // name of the extension that registered each CLI subcommand
	migrations  []store.Migration
}

func newRegistration() *registration {
	return &registration{
		names: map[string]bool{}, routes: map[string]string{}, reconcilers: map[string]string{}, actions: map[string]bool{},
		kinds: map[string]string{}, providers: map[string]string{}, parts: map[string]string{}, cli: map[string]string{},
	}
}

func (r *registration) addProblem(format string, args ...any) {
	r.problems = append(r.problems, fmt.Errorf(format, args...))
}

// err returns all problems as one INVALID_CONFIG error, or nil.
func (r *registration) err() error {
	if len(r.problems) == 0 {
		return nil
	}
	return invalidExtensionConfigError(errors.Join(r.problems...))
}

func invalidExtensionConfigError(err error) error {
	return &api.Error{Code: api.CodeInvalidConfig, Message: err.Error(), Remedy: "fix the listed extensions and restart"}
}

// checkExtensions validates the extensions' definitions. Their API methods do not exist yet; addRoute
// validates those later.
func (r *registration) checkExtensions(extensions []Extension) {
	for _, e := range extensions {
		r.checkExtensionName(e)
		r.registerPermissionActions(e)
		r.checkReconcilers(e)
		r.checkMigrations(e)
		r.checkCommandKinds(e)
		if e.Nodes != nil {
			r.registerExclusiveFeature("the list of nodes", &r.nodes, e.Name)
		}
		if e.Pools != nil {
			r.registerExclusiveFeature("the list of pools", &r.pools, e.Name)
		}
		r.registerParts("extension "+e.Name, e.Parts)
		r.checkCLI(e)
		r.registerProvidedServices(e)
	}
	for _, e := range extensions {
		for _, required := range e.Requires {
			if !r.names[required] {
				r.addProblem("extension %s requires %s, which is not registered", e.Name, required)
			}
		}
	}
	if err := store.CheckMigrations(r.migrations); err != nil {
		r.problems = append(r.problems, err)
	}
}

// registerExclusiveFeature stores the extension's name in *currentProvider, as the only provider of feature.
// If another extension already provides it, a registration error is recorded instead.
func (r *registration) registerExclusiveFeature(feature string, currentProvider *string, extension string) {
	if *currentProvider != "" {
		r.addProblem("extensions %s and %s both provide %s", *currentProvider, extension, feature)
		return
	}
	*currentProvider = extension
}

func (r *registration) checkExtensionName(e Extension) {
	if e.plugin && e.pluginID == "" {
		r.addProblem("plugin %q has no id", e.Name)
	}
	if e.plugin && e.pluginID != "" && !namePattern.MatchString(e.pluginID) {
		r.addProblem("plugin %q: id must match %s", e.pluginID, namePattern)
	}
	switch {
	case !namePattern.MatchString(e.Name):
		r.addProblem("extension %q: name must match %s", e.Name, namePattern)
	case slices.Contains(reservedNames, e.Name):
		r.addProblem("extension %s: the name is reserved", e.Name)
	case r.names[e.Name]:
		r.addProblem("extension %s: registered twice", e.Name)
	}
	r.names[e.Name] = true
}

func (r *registration) registerPermissionActions(e Extension) {
	for _, action := range e.Catalog.Actions {
		if !actionPattern.MatchString(action) {
			r.addProblem("extension %s: action %q must have the form mesh:<area>:<verb>", e.Name, action)
			continue
		}
		if e.plugin && strings.Split(action, ":")[1] != e.pluginID {
			r.addProblem("plugin %s: action %s must be mesh:%s:<verb>", e.Name, action, e.pluginID)
			continue
		}
		r.actions[action] = true
	}
}

func (r *registration) checkReconcilers(e Extension) {
	for _, rec := range e.Reconcilers {
		if !reconcilerPattern.MatchString(rec.Name) {
			r.addProblem("extension %s: reconciler name %q must match %s", e.Name, rec.Name, reconcilerPattern)
		}
		if slices.Contains(reservedReconcilers, rec.Name) {
			r.addProblem("extension %s: reconciler %s: the name is reserved", e.Name, rec.Name)
		}
		if owner, ok := r.reconcilers[rec.Name]; ok {
			r.addProblem("extensions %s and %s both have a reconciler %s", owner, e.Name, rec.Name)
		}
		r.reconcilers[rec.Name] = e.Name
		if !slices.Contains([]string{"", ShardNode, ShardPool, ShardNone}, rec.ShardBy) {
			r.addProblem("extension %s: reconciler %s: shardBy %q must be one of node, pool, none", e.Name, rec.Name, rec.ShardBy)
		}
		if !slices.Contains([]string{"", RoleControllers, RoleScheduler}, rec.Role) {
			r.addProblem("extension %s: reconciler %s: role %q must be \"controllers\" or \"scheduler\"", e.Name, rec.Name, rec.Role)
		}
		if rec.Run == nil {
			r.addProblem("extension %s: reconciler %s has no Run function", e.Name, rec.Name)
		}
		for _, p := range rec.Periodic {
			if err := work.CheckKey(p.Key); err != nil {
				r.addProblem("extension %s: reconciler %s: %w", e.Name, rec.Name, err)
			}
			if p.Every < time.Second {
				r.addProblem("extension %s: reconciler %s: periodic key %s: interval %s must be at least 1s", e.Name, rec.Name, p.Key, p.Every)
			}
		}
	}
}

func (r *registration) checkCommandKinds(e Extension) {
	for _, kind := range e.CommandKinds {
		if !reconcilerPattern.MatchString(kind.Name) {
			r.addProblem("extension %s: command kind %q must match %s", e.Name, kind.Name, reconcilerPattern)
		}
		if owner, ok := r.kinds[kind.Name]; ok {
			r.addProblem("extensions %s and %s both register the command kind %s", owner, e.Name, kind.Name)
		}
		r.kinds[kind.Name] = e.Name
		if !slices.Contains(command.Lanes, kind.Lane) {
			r.addProblem("extension %s: command kind %s: lane %q must be one of %s", e.Name, kind.Name, kind.Lane, strings.Join(command.Lanes, ", "))
		}
		for _, role := range kind.Roles {
			if !slices.Contains(command.Roles, role) {
				r.addProblem("extension %s: command kind %s: role %q must be one of %s", e.Name, kind.Name, role, strings.Join(command.Roles, ", "))
			}
		}
		if kind.Timeout <= 0 {
			r.addProblem("extension %s: command kind %s has no timeout", e.Name, kind.Name)
		}
		if kind.Payload == nil {
			r.addProblem("extension %s: command kind %s has no payload type", e.Name, kind.Name)
		}
	}
}

// checkCLI validates an extension's CLI commands. It cannot detect a name clash with one of the mesh CLI's
// built-in commands; in that case the built-in command wins.
func (r *registration) checkCLI(e Extension) {
	for _, c := range e.CLI {
		if !namePattern.MatchString(c.Name) || c.Summary == "" {
			r.addProblem("extension %s: CLI command %q must have a summary and a name that matches %s", e.Name, c.Name, namePattern)
		}
		if owner, ok := r.cli[c.Name]; ok {
			r.addProblem("extensions %s and %s both add the command %s", owner, e.Name, c.Name)
		}
		r.cli[c.Name] = e.Name
	}
}

func (r *registration) checkMigrations(e Extension) {
	for _, m := range e.Migrations {
		if owner := m.Owner(); owner != "" && owner != e.Name {
			r.addProblem("extension %s: migration %s belongs to extension %s", e.Name, m.Name, owner)
		}
	}
	r.migrations = append(r.migrations, e.Migrations...)
}

// addRoute registers an API method's route, such as "group/name", and returns it. It records a problem if the
// method is invalid or the route is taken.
func (r *registration) addRoute(e Extension, m Method) string {
	route := m.Group + "/" + m.Name
	if e.plugin {
		route = "plugins/" + e.pluginID + "/" + route
	}
	for _, part := range []string{m.Group, m.Name} {
		switch {
		case slices.Contains(reservedRoutes, part):
			r.addProblem("extension %s: method %s: the name %s is reserved", e.Name, route, part)
		case !routePattern.MatchString(part):
			r.addProblem("extension %s: method %s: %q must match %s", e.Name, route, part, routePattern)
		}
	}
	if owner, ok := r.routes[route]; ok {
		r.addProblem("extensions %s and %s both serve API route %s", owner, e.Name, route)
	}
	r.routes[route] = e.Name
	if m.call == nil {
		r.addProblem("extension %s: method %s was not created by Handle", e.Name, route)
	}
	if m.Kind != api.Query && m.Kind != api.Mutation {
		r.addProblem("extension %s: method %s: kind %q must be query or mutation", e.Name, route, m.Kind)
	}
	if e.plugin {
		if area := strings.Split(m.Action, ":"); len(area) != 3 || area[1] != e.pluginID {
			r.addProblem("plugin %s: method %s: action %q must be mesh:%s:<verb>", e.Name, route, m.Action, e.pluginID)
		}
	}
	return route
}
