package ingress

import (
	"cmp"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/network/ingress/access"
)

// ownModule is the module in whose metrics a refusal counts if the ingress is its cause.
const ownModule = "ingress"

var errConditionUnknown = errors.New("the route's condition has not reached this ingress; upgrade the controller and this node's host")

// conditions holds the table's address lists and forward authentications, by ID.
type conditions struct {
	lists map[string]access.Ranges
	auths map[string]access.ForwardAuth
}

// indexConditions leaves out an invalid list, which closes its routes.
func indexConditions(all []access.Condition, log *slog.Logger) conditions {
	index := conditions{lists: map[string]access.Ranges{}, auths: map[string]access.ForwardAuth{}}
	for _, c := range all {
		if c.Auth != nil {
			index.auths[c.ID] = *c.Auth
			continue
		}
		ranges, err := access.ParseRanges(c.From)
		if err != nil {
			log.Error("failed to load a list of allowed addresses", "id", c.ID, "error", err)
			continue
		}
		index.lists[c.ID] = ranges
	}
	return index
}

// guard is a path prefix that has a condition.
type guard struct {
	prefix string // in lower case, with a final slash
	ids    access.IDs
}

// guards lists those of one module on one host name, longest prefix first.
type guards []guard

func (gs guards) with(prefix string, ids access.IDs) guards {
	if !ids.HasCondition() {
		return gs
	}
	gs = append(gs, guard{strings.ToLower(prefix) + "/", ids})
	slices.SortStableFunc(gs, func(a, b guard) int { return len(b.prefix) - len(a.prefix) })
	return gs
}

// required returns the IDs of a kind that a request must meet: that of the route that it has matched, and that of the route that
// the application may take its path for. Either can be empty, and the second is if it is the same.
func (gs guards) required(kind access.Kind, matched access.IDs, requested string) [2]string {
	for _, g := range gs {
		if g.ids[kind] == "" || (g.prefix != "/" && !strings.HasPrefix(normalisePath(requested), g.prefix)) {
			continue
		}
		if g.ids[kind] != matched[kind] {
			return [2]string{matched[kind], g.ids[kind]}
		}
		break
	}
	return [2]string{matched[kind]}
}

// screen is what the ingress does to a route's requests because the route, its host name or its module has a condition.
type screen struct {
	guards  guards
	auths   []string // the IDs of the host name's forward authentications
	hidden  []string // the headers that no client may send
	unknown bool     // the table lacks one of auths, so hidden is incomplete
}

// addScreens sets [route.screen].
func (all routes) addScreens(known conditions) {
	byModule := map[string][]string{}
	for _, siblings := range all {
		for _, r := range siblings {
			for _, name := range known.auths[r.ids[access.Auth]].Headers {
				// An application trusts the header on all its host names. On the others, it may take its own tokens in Authorization.
				if !access.SameHeader(name, "Authorization") && !slices.Contains(byModule[r.module], name) {
					byModule[r.module] = append(byModule[r.module], name)
				}
			}
		}
	}
	for _, siblings := range all {
		for _, r := range siblings {
			r.screen = newScreen(r, siblings, known, byModule[r.module])
		}
	}
}

// newScreen returns nil if there is nothing to do.
func newScreen(r *route, siblings []*route, known conditions, hidden []string) *screen {
	s := screen{hidden: slices.Clone(hidden)}
	for _, sibling := range siblings {
		if sibling.module == r.module {
			s.guards = s.guards.with(sibling.prefix, sibling.ids)
		}
		if id := sibling.ids[access.Auth]; id != "" && !slices.Contains(s.auths, id) {
			auth, isKnown := known.auths[id]
			s.auths = append(s.auths, id)
			s.hidden = append(s.hidden, auth.Headers...)
			s.unknown = s.unknown || !isKnown
		}
	}
	if len(s.guards)+len(s.auths)+len(s.hidden) == 0 {
		return nil
	}
	slices.Sort(s.hidden)
	s.hidden = slices.Compact(s.hidden)
	return new(s)
}

func (s *screen) removeHidden(header http.Header) {
	if len(s.hidden) == 0 {
		return
	}
	maps.DeleteFunc(header, func(name string, _ []string) bool {
		return slices.ContainsFunc(s.hidden, func(hidden string) bool { return access.SameHeader(name, hidden) })
	})
}

// admit checks all that the route requires, and fills in x.pass. If it returns false, it has responded. The address comes first,
// so that other clients can neither guess the password nor load the sign-in module.
func (x *exchange) admit() bool {
	if x.route.screen == nil {
		return x.authenticate()
	}
	return x.checkAddress() && x.authenticate() && x.checkSignIn()
}

func (x *exchange) checkAddress() bool {
	x.pass.path = cmp.Or(x.request.URL.Path, "/")
	x.pass.client = x.origin.address()
	for _, id := range x.route.screen.guards.required(access.From, x.route.ids, x.pass.path) {
		list, isKnown := x.snapshot.conditions.lists[id]
		switch {
		case id == "":
		case !isKnown:
			x.refuseUnchecked(ownModule, errConditionUnknown)
			return false
		case !list.Contains(x.pass.client):
			x.Header().Set("Cache-Control", "no-store")
			http.Error(x, "This page is not available from your network address.", http.StatusForbidden)
			return false
		default:
			x.private = true
		}
	}
	return true
}

// refuseUnchecked responds if the ingress cannot tell whether the request is allowed. That is an error of module, not of the application.
func (x *exchange) refuseUnchecked(module string, err error) {
	x.err = err
	x.answeredBy = module
	x.Header().Set("Retry-After", "1")
	http.Error(x, "The ingress cannot check access to this page at the moment.", http.StatusServiceUnavailable)
}
