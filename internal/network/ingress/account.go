package ingress

import (
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
)

// account records the requests that one backend gets through one route, from this ingress and from its peers.
type account struct {
	id         accountID
	statistics *statistics
	history    *history
	profile    *routeProfile
}

// accountID names an account in a peer's reports.
type accountID struct {
	Container string   `json:"container"`
	Backend   uint64   `json:"backend"` // see [backend.serial]
	Route     routeKey `json:"route"`
}

func (a *account) slowLimit(path string) time.Duration {
	return max(a.statistics.timeouts.slow, a.profile.toleratedWait(path))
}

func (a *account) record(o observation, now time.Time) {
	if o.Outcome == outcomeSent {
		a.history.addWaiting(now)
		return
	}
	change := a.countsOf(o)
	established := a.history.add(change, now)
	if o.Outcome == outcomeFound {
		a.profile.addAnswer(o, a.history.serial, established, now)
	}
	if o.IsPage && change.Errors+change.Slow > 0 {
		page := control.Page{Host: a.id.Route.Host, Path: o.Path}
		a.history.addFailure(control.FailingPage{Page: page, Errors: change.Errors, Slow: change.Slow, SlowLimit: a.slowLimit(o.Path)})
	}
}

// countsOf returns what a request's outcome adds to the container's counts.
func (a *account) countsOf(o observation) (change control.Counts) {
	switch o.Outcome {
	case outcomeFound:
		change.Found = 1
	case outcomeSlow:
		change.Slow = 1
	case outcomeError:
		change.Errors = 1
	case outcomeNotFound:
		if a.profile.wasServedByOther(o.Path, a.history.serial) {
			change.Missing = 1
		}
	case outcomeNoResponse:
		if !a.statistics.isRetired(a.id.Backend) {
			change.Errors = 1
		}
	case outcomeCut:
		if !a.statistics.isRetired(a.id.Backend) {
			change.Errors = 1
			change.Found = -1
		}
	}
	if o.WasSlow {
		return control.Counts{Found: change.Found}
	}
	if o.Outcome != outcomeCut {
		change.Requests = 1
	}
	return change
}
