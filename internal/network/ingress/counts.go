package ingress

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
)

// statistics holds what the ingress has observed of this node's containers and routes. It never affects routing.
type statistics struct {
	timeouts timeouts

	mu         sync.Mutex
	containers retained[string, *history]
	routes     retained[routeKey, *routeProfile]
	serving    map[uint64]bool // the serials of the backends that are not retired
}

type routeKey struct {
	Host   string `json:"host"`
	Prefix string `json:"prefix,omitempty"`
}

func newStatistics(t timeouts) *statistics {
	return &statistics{
		timeouts:   t,
		containers: newRetained[string, *history](t.history),
		routes:     newRetained[routeKey, *routeProfile](routeLifetime),
	}
}

// track is called with the current backends before they are published. It gives the new ones their accounts.
func (s *statistics) track(backends []*backend) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.serving = make(map[uint64]bool, len(backends))
	containers := map[string]bool{}
	routes := map[routeKey]bool{}
	for _, b := range backends {
		if b.accounts == nil {
			s.openAccounts(b)
		}
		s.serving[b.serial] = true
		containers[b.historyID] = true
		for key := range b.accounts {
			routes[key] = true
		}
	}
	s.containers.releaseExcept(containers)
	s.routes.releaseExcept(routes)
}

func (s *statistics) openAccounts(b *backend) {
	b.serial = rand.Uint64()
	b.accounts = map[routeKey]*account{}
	h := s.containers.obtain(b.historyID, func() *history { return newHistory(s.timeouts.second) })
	h.routes = nil
	for _, spec := range b.Routes {
		key := routeKey{spec.Host, prefixOf(spec)}
		profile := s.routes.obtain(key, func() *routeProfile { return &routeProfile{host: key.Host} })
		b.accounts[key] = &account{accountID{b.historyID, b.serial, key}, s, h, profile}
		if !slices.Contains(h.routes, profile) {
			h.routes = append(h.routes, profile)
		}
	}
}

// findAccount returns the account that a peer has named, or nil.
func (s *statistics) findAccount(id accountID) *account {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.containers.get(id.Container)
	profile := s.routes.get(id.Route)
	if h == nil || profile == nil {
		return nil
	}
	return &account{id, s, h, profile}
}

func (s *statistics) isRetired(backend uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.serving[backend]
}

// readLoads returns the response to [control.OpCounts].
func (s *statistics) readLoads() map[string]control.Load {
	s.mu.Lock()
	defer s.mu.Unlock()
	loads := map[string]control.Load{}
	for container, h := range s.containers.all() {
		if load := h.load(); load != (control.Load{}) {
			loads[container] = load
		}
	}
	return loads
}

// readHistory returns the response to [control.OpHistory], which is empty for an unknown container.
func (s *statistics) readHistory(container string) control.History {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.containers.get(container)
	if h == nil {
		return control.History{}
	}
	var popular []viewedPage
	for _, profile := range h.routes {
		popular = append(popular, profile.popularPages(time.Now())...)
	}
	slices.SortFunc(popular, func(a, b viewedPage) int {
		return cmp.Or(cmp.Compare(b.views, a.views), cmp.Compare(a.Host, b.Host), cmp.Compare(a.Path, b.Path))
	})
	response := h.read()
	for _, page := range popular[:min(len(popular), listedPages)] {
		response.Popular = append(response.Popular, page.Page)
	}
	return response
}
