package protection

import "slices"

// rule is an entry as it applies to one route.
type rule struct {
	Entry
	path string // it covers this path, and those below it
	// openCommand is set if the entry is that of a module whose place the route takes. It lets the route do without the entry.
	openCommand string
}

// protectedRoute is a route, and the rule of each kind that it requires.
type protectedRoute struct {
	Route
	rules [len(IDs{})]rule
}

// Protect returns a module's routes with the IDs that they require. It adds a route for each protected path that has none.
// A release that [Set.Check] does not hold back loses the routes that would make a sign-in ambiguous.
func (s Set) Protect(m Module) (routes []Route) {
	if s.KeepsDeployed {
		for _, user := range s.SignInUsers(m.Module) {
			m.Routes = m.withoutAmbiguousSignIn(*user.Auth)
		}
	}
	for _, r := range s.apply(m) {
		r.PasswordID = r.ids().String()
		routes = append(routes, r.Route)
	}
	return routes
}

// Next is like [Set.Protect] for deployed routes, and returns what the next deploy makes of them.
func (s Set) Next(m Module) []Route {
	m.Routes = slices.Clone(m.Routes)
	for i, r := range m.Routes {
		for _, e := range s.Entries { // a deployed route does not name its original, but an entry that it got from there does
			if r.requires(e) && e.Host != "" && e.Host != r.Host && m.routesHost(e.Host) {
				m.Routes[i].CopyOf = e.Host
			}
		}
	}
	return s.Protect(m)
}

func (r Route) requires(e Entry) bool { return ParseIDs(r.PasswordID)[e.Kind()] == e.ID }

func (r protectedRoute) ids() (ids IDs) {
	for kind, rule := range r.rules {
		ids[kind] = rule.ID
	}
	return ids
}

func (s Set) apply(m Module) (routes []protectedRoute) {
	finder := newRuleFinder(s, m)
	var separated []protectedRoute
	for _, r := range m.Routes {
		if r.Port == 0 { // a redirect shows nothing of the application
			routes = append(routes, protectedRoute{Route: r})
			continue
		}
		rules, paths := m.fitRules(r, finder.find(r))
		parts := []protectedRoute{s.choose(m.Module, r, rules)}
		for _, path := range paths {
			part := r
			part.Path = path
			part.StripPath = false
			if chosen := s.choose(m.Module, part, rules); chosen.ids() != findEnclosing(parts, path).ids() {
				parts = append(parts, chosen)
			}
		}
		routes = append(routes, parts[0])
		separated = append(separated, parts[1:]...)
	}
	return append(routes, separated...)
}

// fitRules returns the rules that concern a route, and the sorted paths below it that they name. A rule whose path cannot be separated
// covers the whole route instead, unless that has another of its kind.
func (m Module) fitRules(r Route, all []rule) (rules []rule, paths []string) {
	var widened []rule
	for _, rule := range all {
		switch {
		case covers(rule.path, r.Prefix()):
			rules = append(rules, rule)
		case !m.serves(r, rule.path):
		case m.canSeparate(r, rule.path):
			rules = append(rules, rule)
			paths = append(paths, rule.path)
		default:
			rule.path = r.Prefix()
			widened = append(widened, rule)
		}
	}
	slices.Sort(paths)
	return append(rules, widened...), slices.Compact(paths)
}

// choose gives a route the first rule of each kind that covers it, and prefers those that are kept.
func (s Set) choose(module string, r Route, rules []rule) protectedRoute {
	chosen := protectedRoute{Route: r}
	for _, rule := range rules {
		if !covers(rule.path, r.Prefix()) {
			continue
		}
		present := &chosen.rules[rule.Kind()]
		keepsRule := s.keeps(module, rule.Entry)
		keepsPresent := s.keeps(module, present.Entry)
		if present.ID == "" || (keepsRule && !keepsPresent) {
			*present = rule
		}
	}
	return chosen
}

// findEnclosing returns the last of the sorted parts of a route that covers a path.
func findEnclosing(parts []protectedRoute, path string) (found protectedRoute) {
	for _, part := range parts {
		if covers(part.Prefix(), path) {
			found = part
		}
	}
	return found
}
