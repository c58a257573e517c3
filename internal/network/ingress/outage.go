package ingress

import "github.com/mesh-control/mesh/internal/network/ingress/control"

const (
	outageWindow      = 2 * recentSeconds // in which most requests must have failed for an outage to continue
	outageSeconds     = 60
	minOutageFailures = 10
)

// outage covers the seconds since most of a container's requests began to fail.
type outage struct {
	counts      control.Counts
	first, last int64 // see [second.index]
}

// after returns the outage as it is after the last of seconds.
func (o outage) after(seconds []second) outage {
	if len(seconds) == 0 {
		return o
	}
	latest := seconds[len(seconds)-1]
	if latest.Requests == 0 && latest.Errors == 0 {
		return o
	}
	if !sumAfter(seconds, latest.index-outageWindow).MostFail() {
		return outage{}
	}
	if o.counts.Requests == 0 {
		o.first = latest.index
	}
	o.last = latest.index
	o.counts = o.counts.Plus(latest.Counts)
	return o
}

// current returns [control.Load.Outage]. It outlasts a pause in the requests, because nothing shows that the fault has ended.
func (o outage) current() control.Counts {
	if o.counts.Failed() < minOutageFailures || !o.counts.MostFail() || o.last-o.first < outageSeconds {
		return control.Counts{}
	}
	return o.counts
}
