package protection

import (
	"cmp"
	"slices"
)

// ruleFinder finds the entries that concern the routes of one module.
type ruleFinder struct {
	set     Set
	module  Module
	entries []Entry // its own, those of its previews, and those of production
}

func newRuleFinder(s Set, m Module) ruleFinder {
	var own, inherited []Entry
	var opened [len(IDs{})]bool
	for _, e := range s.Entries {
		switch {
		case m.Inherits(e):
			inherited = append(inherited, e)
		case !m.IsSelectedBy(e.RouteSelector):
		case e.Opens:
			opened[e.Kind()] = true
		case !e.Removed || s.keeps(m.Module, e):
			own = append(own, e)
		}
	}
	// Opening, renaming or removing production does not open an environment, which keeps the removed entries that it has.
	inherited = slices.DeleteFunc(inherited, func(e Entry) bool {
		isGone := e.Removed && !s.isDeployed(m.Module, e) && !s.isDeployed(e.Target, e)
		return isGone || (opened[e.Kind()] && !s.keeps(m.Module, e))
	})
	return ruleFinder{set: s, module: m, entries: append(own, inherited...)}
}

// find returns the rules for a route in the order of precedence. Those whose entries name it come first, because another may be looser.
func (f ruleFinder) find(r Route) []rule {
	var named, inferred []rule
	for _, e := range f.entries {
		namesHost := r.hasHost(f.hostOf(e))
		switch {
		case namesHost && (!e.Removed || f.set.keeps(f.module.Module, e)), !namesHost && f.carriesHost(e, r):
			named = append(named, rule{Entry: e, path: e.Path})
		case namesHost || f.followsHost(e, r):
			inferred = append(inferred, rule{Entry: e, path: e.Path})
		}
		if e.Path != "" && f.followsPath(e, r) {
			inferred = append(inferred, rule{Entry: e, path: r.Prefix()})
		}
	}
	return slices.Concat(named, inferred, f.findPassed(r))
}

// hostOf returns the host name that an entry selects in the module's environment.
func (f ruleFinder) hostOf(e Entry) string {
	if e.Host != "" && f.module.Inherits(e) {
		return f.module.Environment + "." + e.Host
	}
	return e.Host
}

// carriesHost reports whether an entry for another host name counts as naming a route, and thus precedes the module's. A release that
// keeps the deployed entries gives it to the new names of its pages. It stays with them until they get their own.
func (f ruleFinder) carriesHost(e Entry, r Route) bool {
	m := f.module
	if m.claimsHost(m.Module, cmp.Or(r.CopyOf, r.Host)) {
		replaces := func(other Entry) bool {
			return !other.Removed && other.Host != "" && r.hasHost(f.hostOf(other)) && other.Kind() == e.Kind() && other.Path == e.Path
		}
		return !e.Removed && f.hadEntry(e, r) && !slices.ContainsFunc(f.entries, replaces)
	}
	if !f.set.keeps(m.Module, e) {
		return false
	}
	if m.routesHost(f.hostOf(e)) { // the new name is an additional one
		return f.coversAllHosts(e)
	}
	return slices.ContainsFunc(f.set.Served, func(old ServedRoute) bool {
		isPresent := old.Module == m.Module && m.claimsHost(m.Module, old.Host) && old.requires(e)
		return isPresent && (old.ledTo(r) || !slices.ContainsFunc(m.Routes, old.ledTo))
	})
}

// coversAllHosts reports whether each host name that the module serves has a route with the entry.
func (f ruleFinder) coversAllHosts(e Entry) bool {
	return !slices.ContainsFunc(f.module.Claims, func(c Claim) bool {
		return c.Module == f.module.Module && !f.hadEntry(e, Route{Host: c.Host})
	})
}

// hadEntry reports whether the module's last push of the route's host name had an entry.
func (f ruleFinder) hadEntry(e Entry, r Route) bool {
	return slices.ContainsFunc(f.set.Served, func(old ServedRoute) bool {
		return old.Module == f.module.Module && r.hasHost(old.Host) && old.requires(e)
	})
}

// followsHost reports whether an entry for another host name applies to a route that has no other. If the version lacks that name, the
// entry applies to the names that are new, and stays with them.
func (f ruleFinder) followsHost(e Entry, r Route) bool {
	if f.hadEntry(e, r) {
		return true
	}
	isNew := !f.module.claimsHost(f.module.Module, cmp.Or(r.CopyOf, r.Host))
	return !f.module.routesHost(f.hostOf(e)) && (isNew || f.module.Inherits(e))
}

// followsPath reports whether an entry for another path applies to a route. If that path no longer leads to its container, or has lost
// its declared route, the entry applies to the container's new routes, and stays with them.
func (f ruleFinder) followsPath(e Entry, r Route) bool {
	m := f.module
	return slices.ContainsFunc(f.set.Served, func(old ServedRoute) bool {
		if (old.Module != m.Module && old.Module != m.production()) || !old.requires(e) {
			return false
		}
		if old.Host == r.Host && old.Prefix() == r.Prefix() {
			return true
		}
		stillServes := func(other Route) bool {
			hasSamePaths := !old.StripPath || other.Prefix() == old.Prefix()
			return m.serves(other, old.Prefix()) && old.ledTo(other) && hasSamePaths
		}
		hasMoved := old.ledTo(r) && !slices.ContainsFunc(m.Routes, stillServes)
		return m.isNew(r) && (hasMoved || m.renames(old, r))
	})
}

// renames reports whether the version drops a declared route, and r may be its new name.
func (m Module) renames(old ServedRoute, r Route) bool {
	if old.Separated || cmp.Or(old.Container, r.Container) != r.Container || covers(r.Prefix(), old.Prefix()) {
		return false
	}
	isDeclared := slices.ContainsFunc(m.Routes, func(other Route) bool { return other.Prefix() == old.Prefix() && old.ledTo(other) })
	droppedEarlier := m.claimsHost(old.Module, r.Host) && !slices.Contains(m.Claims, Claim{old.Module, old.Host, old.Prefix()})
	return !isDeclared && !droppedEarlier
}

// ledTo reports whether the route had the same container and port as r. Those that an older controller pushed name no container.
func (old ServedRoute) ledTo(r Route) bool {
	return old.Port == r.Port && cmp.Or(old.Container, r.Container) == r.Container
}

// findPassed returns the rules of the other modules' routes whose place a route takes.
func (f ruleFinder) findPassed(r Route) (rules []rule) {
	m := f.module
	for _, old := range f.set.Served {
		if !f.succeeds(r, old) {
			continue
		}
		if old.ModuleRemoved {
			rules = append(rules, old.rulesAfterRemoval(m.Module)...)
			continue
		}
		rules = append(rules, f.findLost(old)...)
		for _, e := range f.set.Entries {
			isForeign := !m.IsSelectedBy(e.RouteSelector) && !m.Inherits(e)
			if isForeign && old.requires(e) && (!e.Removed || f.set.keeps(m.Module, e)) {
				rules = append(rules, rule{Entry: e, path: old.Prefix(), openCommand: e.RemoveCommand()})
			}
		}
	}
	return rules
}

// findLost returns what one of the module's deployed routes requires, and the mesh has no entry for. A surviving node got that after the
// backup from which the mesh was recovered. The ingress answers 503 until an operator has replaced it.
func (f ruleFinder) findLost(old ServedRoute) (rules []rule) {
	if old.Module != f.module.Module {
		return nil
	}
	for _, id := range ParseIDs(old.PasswordID).List() {
		entry := Entry{Target: old.Module, ID: id}
		if f.set.isDeployed(old.Module, entry) && !slices.ContainsFunc(f.set.Entries, func(e Entry) bool { return e.ID == id }) {
			rules = append(rules,
				rule{Entry: entry, path: old.Prefix(), openCommand: "deploy that first, and then run mesh route unprotect " + old.Module})
		}
	}
	return rules
}

// rulesAfterRemoval returns what the route of a removed module required. The ingress answers 503 for those IDs, which no longer exist.
// A new module of the same name starts without them.
func (old ServedRoute) rulesAfterRemoval(successor string) (rules []rule) {
	if old.Module == successor {
		return nil
	}
	for _, id := range ParseIDs(old.PasswordID).List() {
		entry := Entry{Target: old.Module, ID: id}
		rules = append(rules, rule{Entry: entry, path: old.Prefix(), openCommand: "mesh domain rm " + old.Module + " " + old.Host})
	}
	return rules
}

// succeeds reports whether a route may serve the pages of an earlier one.
func (f ruleFinder) succeeds(r Route, old ServedRoute) bool {
	m := f.module
	switch {
	case old.Module == m.Module:
		return r.hasHost(old.Host)
	case slices.Contains(m.Replaces, old.Module):
		return m.isNew(r) && (r.hasHost(old.Host) || !m.routesHost(old.Host))
	case r.hasHost(old.Host):
		return m.isNew(r) && !slices.Contains(m.Claims, Claim{old.Module, old.Host, old.Prefix()})
	case m.Environment != "" && r.hasHost(m.Environment+"."+old.Host): // its branch has renamed the module
		return m.isNew(r) && !m.claimsHost(m.production(), old.Host)
	}
	return false
}
