package ingress

import (
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
)

// A request is slow once it has waited for these multiples of its route's usual wait, and of its path's longest. Beyond longWait, which
// few visitors would sit out, a smaller multiple is enough.
const (
	usualWaitFactor   = 10
	longestWaitFactor = 3
	longWait          = 30 * time.Second
	longWaitFactor    = 2
)

// routeProfile describes the successful responses of a route, from all of its containers.
type routeProfile struct {
	host string

	mu    sync.Mutex
	first uint64 // the serial of the first container that answered
	waits waitHistogram
	paths pathTable
}

type viewedPage struct {
	control.Page
	views float32
}

// addAnswer records a status below 400. A new container sets only the waits that no other has set before it, or a slow version would
// become its own standard.
func (p *routeProfile) addAnswer(o observation, container uint64, established bool, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.first == 0 {
		p.first = container
	}
	if established || p.first == container {
		p.waits.add(o.Wait)
	}
	entry := p.paths.obtain(o.Path, now)
	entry.addAnswer(container)
	if established || entry.first == container {
		entry.longestWait = max(entry.longestWait, o.Wait)
	}
	if o.Viewer.IsValid() {
		entry.addView(o.Path, o.Viewer)
	}
}

func (p *routeProfile) toleratedWait(path string) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	usual := p.waits.p90()
	var longest time.Duration
	if entry := p.paths.find(path); entry != nil {
		longest = entry.longestWait
	}
	tolerated := max(usualWaitFactor*usual, longestWaitFactor*longest)
	return min(tolerated, max(longWait, longWaitFactor*max(usual, longest)))
}

func (p *routeProfile) wasServedByOther(path string, container uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	entry := p.paths.find(path)
	return entry != nil && (entry.first != container || entry.shared)
}

func (p *routeProfile) popularPages(now time.Time) (pages []viewedPage) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, bucket := range p.paths {
		for _, entry := range bucket {
			if entry.popular != nil {
				entry.decay(now)
				pages = append(pages, viewedPage{control.Page{Host: p.host, Path: *entry.popular}, entry.views})
			}
		}
	}
	return pages
}
