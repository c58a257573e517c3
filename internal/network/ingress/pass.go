package ingress

import (
	"net/netip"
	"net/url"
	"slices"
	"strconv"

	"github.com/mesh-control/mesh/internal/network/ingress/access"
	"github.com/mesh-control/mesh/internal/network/ingress/control"
)

// pass is what the ingress that the client called has checked about a request. Tunnels carry it to the replica's node.
type pass struct {
	clearance clearance
	module    string // if set, no other module may get the request

	// The other fields are set only if the ingress knows of a condition.
	path     string
	client   netip.Addr
	screened []string // the forward authentications whose headers it has removed
	signedIn []string // those that have allowed the request
}

// query returns the pass as parameters of a tunnel.
func (p *pass) query() url.Values {
	query := url.Values{"clearance": {strconv.Itoa(int(p.clearance))}, "screened": p.screened, "signed-in": p.signedIn}
	if p.module != "" {
		query.Set("module", p.module)
	}
	if p.path != "" {
		query.Set("path", p.path)
		query.Set("client", p.client.String())
	}
	return query
}

// parsePass leaves out the fields that an older ingress does not send.
func parsePass(query url.Values) *pass {
	cleared, _ := strconv.Atoi(query.Get("clearance"))
	client, _ := netip.ParseAddr(query.Get("client"))
	return &pass{
		clearance: clearance(cleared), module: query.Get("module"),
		path: query.Get("path"), client: client, screened: query["screened"], signedIn: query["signed-in"],
	}
}

// requirement is what a request needs to reach a container through one of its routes. It follows from the container's own
// routes, so no stale table can lower it.
type requirement struct {
	module    string
	clearance clearance
	ids       access.IDs
	guards    guards
}

func newRequirement(module string, r control.Route, all []control.Route) *requirement {
	needs := &requirement{module: module, ids: access.ParseIDs(r.PasswordID)}
	for _, sibling := range all {
		if sibling.Host != r.Host {
			continue
		}
		ids := access.ParseIDs(sibling.PasswordID)
		needs.guards = needs.guards.with(prefixOf(sibling), ids)
		if ids[access.Password] != "" { // the container may not tell the paths apart
			needs.clearance = screened
		}
	}
	if needs.ids[access.Password] != "" {
		needs.clearance = authenticated
	}
	return needs
}

// awaitsSuccessor reports whether a request meets what the table requires. If the table is newer than the replica that has refused it,
// a deploy is changing the route's protection, and the next container will accept the request.
func (s *snapshot) awaitsSuccessor(r *route, p *pass) bool {
	if r.listed == nil {
		return false
	}
	var listed []control.Route
	for _, sibling := range s.routes[r.Host] {
		if sibling.module == r.module && sibling.listed != nil {
			listed = append(listed, *sibling.listed)
		}
	}
	return newRequirement(r.module, *r.listed, listed).isMetBy(p, s.conditions)
}

// isMetBy checks the address again, because the replicas have different lists while a deploy changes one.
func (r *requirement) isMetBy(p *pass, known conditions) bool {
	if p.clearance < r.clearance || (p.module != "" && p.module != r.module) {
		return false
	}
	if len(r.guards) == 0 {
		return true
	}
	if p.path == "" {
		return false
	}
	for _, g := range r.guards {
		if id := g.ids[access.Auth]; id != "" && !slices.Contains(p.screened, id) {
			return false
		}
	}
	for _, id := range r.guards.required(access.From, r.ids, p.path) {
		if id != "" && !known.lists[id].Contains(p.client) {
			return false
		}
	}
	for _, id := range r.guards.required(access.Auth, r.ids, p.path) {
		if id != "" && !slices.Contains(p.signedIn, id) {
			return false
		}
	}
	return true
}
