// Package protection decides which password and conditions each route gets, and what to warn operators about. It does no I/O.
//
// Operators store entries, and a deploy or push gives them to routes. Every other release, such as a rollback, a restore or a heal,
// keeps the entries that are deployed. A removal or a looser list thus reaches a route only through a plan that shows it.
//
// A route also gets entries that do not name it, so that a change of names opens no page: those of its module in production, those
// whose host name or path has moved, and those of a module whose place it takes.
package protection

import (
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// Entry is a password or condition, and the routes that it selects.
type Entry struct {
	api.RouteSelector
	ID      string
	Auth    *api.RouteAuth // of a forward authentication that is stored, or that a route has now
	Removed bool           // it has been removed or replaced, but is still deployed
	Opens   bool           // it requires nothing, and stops the selected modules from inheriting its kind from production

	keptBy string // the module that still has a removed entry of another; see [Set.SignInUsers]
}

// Kind returns the entry's kind.
func (e Entry) Kind() Kind { return KindOf(e.ID) }

// Set holds a mesh's entries.
type Set struct {
	// Entries has the most specific first. Of two with the same selector, the removed one is last.
	Entries []Entry
	// Deployed holds, by module, the IDs that its routes have, or last had.
	Deployed map[string][]string
	// Served holds the protected routes as they were last pushed, longest path first. It includes those that have been dropped since.
	Served []ServedRoute
	// KeepsDeployed prefers a module's deployed entries to those that are only stored.
	KeepsDeployed bool
}

// Route is an expanded route of a module's container.
type Route struct {
	schema.Route
	Container string
	CopyOf    string // if the route is a copy for an added name, the host name of the original
}

// ServedRoute is a protected route that has been pushed.
type ServedRoute struct {
	Route
	Module        string
	ModuleRemoved bool // and its entries with it
	Separated     bool // the manifest does not declare it; see [Set.Protect]
}

// Subject is a module, as selectors see it.
type Subject struct {
	Module      string
	PreviewOf   string // the repository's URL, if the module belongs to a preview
	Environment string // the name of its environment or preview, if any
}

// SubjectOf returns the subject for a module. environments has those of all modules that belong to one.
func SubjectOf(module string, environments map[string]api.Environment) Subject {
	environment := environments[module]
	subject := Subject{Module: module, Environment: environment.Name}
	if environment.Preview {
		subject.PreviewOf = environment.URL
	}
	return subject
}

// Inherits reports whether an entry is one of the module's counterpart in production.
func (m Subject) Inherits(e Entry) bool {
	return !e.Previews && !e.Opens && e.Target == m.production()
}

// production returns the module's name outside its environment, or "" if it belongs to none.
func (m Subject) production() string {
	if m.Environment == "" {
		return ""
	}
	return strings.TrimSuffix(m.Module, "-"+m.Environment)
}

// IsSelectedBy reports whether a selector names the module.
func (m Subject) IsSelectedBy(s api.RouteSelector) bool {
	if s.Previews { // a branch chooses its modules' names, but not its repository
		return m.PreviewOf != "" && m.PreviewOf == s.Target
	}
	return s.Target == m.Module
}

// Selects reports whether a selector covers a module's expanded route. If the route is a copy for an added name, copiedHost is the
// host name of the original. A redirect is never covered, because it shows nothing of the application.
func Selects(s api.RouteSelector, m Subject, route schema.Route, copiedHost string) bool {
	coversHost := s.Host == "" || s.Host == route.Host || s.Host == copiedHost
	return route.Port != 0 && m.IsSelectedBy(s) && coversHost && covers(s.Path, route.Prefix())
}

// covers reports whether path is prefix, or below it.
func covers(prefix, path string) bool {
	return strings.HasPrefix(path+"/", strings.TrimSuffix(prefix, "/")+"/")
}

// IsEmpty reports whether the set can protect no route.
func (s Set) IsEmpty() bool { return len(s.Entries)+len(s.Served) == 0 }

func (s Set) isDeployed(module string, e Entry) bool {
	return slices.Contains(s.Deployed[module], e.ID)
}

func (s Set) keeps(module string, e Entry) bool {
	return s.KeepsDeployed && s.isDeployed(module, e)
}

// ForBackup returns the IDs of the entries with which a restore must recreate a module: those that are deployed, even if they are
// another module's, and its stored ones that replace none of them.
func (s Set) ForBackup(module string) (ids []string) {
	var deployed, stored []Entry
	for _, e := range s.Entries {
		switch {
		case e.Previews || e.Opens:
		case s.isDeployed(module, e):
			deployed = append(deployed, e)
			ids = append(ids, e.ID)
		case e.Target == module:
			stored = append(stored, e)
		}
	}
	for _, e := range stored {
		isReplaced := func(d Entry) bool {
			return d.Kind() == e.Kind() && (d.Host == "" || e.Host == "" || d.Host == e.Host) && strings.HasPrefix(e.Path+"/", d.Path+"/")
		}
		if !e.Removed && !slices.ContainsFunc(deployed, isReplaced) {
			ids = append(ids, e.ID)
		}
	}
	return ids
}

// Describe returns the routes that a selector covers, for a message.
func Describe(s api.RouteSelector) string {
	switch {
	case s.Previews:
		return "the previews of " + s.Target
	case s.Host+s.Path != "":
		return s.Host + s.Path + " of " + s.Target
	}
	return s.Target
}

// kindNames and kindFlags hold each kind's name in messages, and its flag of mesh route unprotect.
var (
	kindNames = [...]string{Password: "password", From: "list of allowed addresses", Auth: "sign-in"}
	kindFlags = [...]string{From: " --from", Auth: " --auth"}
)

// RemoveCommand returns the command that gets rid of the entry.
func (e Entry) RemoveCommand() string {
	switch {
	case e.keptBy != "":
		return "mesh route unprotect " + e.keptBy + kindFlags[e.Kind()] + " --deploy"
	case e.Removed && e.Previews:
		return "mesh deploy MODULE --keep-build, for each preview"
	case e.Removed:
		return "mesh deploy " + e.Target + " --keep-build"
	}
	command := "mesh route unprotect " + e.Target
	if e.Previews {
		command += " --previews"
	}
	if e.Host != "" {
		command += " --host " + e.Host
	}
	if e.Path != "" {
		command += " --path " + e.Path
	}
	return command + kindFlags[e.Kind()]
}
