package control

import "time"

// Counts describes the requests that visitors have sent to a container. A request is in Requests once its outcome is known, and in
// at most one of Errors, Slow and Missing. A slow one that is answered after all is in Found too.
type Counts struct {
	Requests int64 `json:"n,omitempty"`
	// Errors counts a status of 500 or more, no valid response, a body that the application cuts off, and a gRPC server fault.
	Errors int64 `json:"e,omitempty"`
	// Slow counts the requests that have waited for their header far longer than is usual on their route.
	Slow int64 `json:"s,omitempty"`
	// Missing counts the 404 responses on paths that another container of the route has served.
	Missing int64 `json:"m,omitempty"`
	// Found counts the statuses below 400.
	Found int64 `json:"f,omitempty"`
}

// missingFactor is by how much the missing pages must outnumber the found ones to count. Assets get new names in a release.
const missingFactor = 20

// Plus returns the sum of two counts.
func (c Counts) Plus(o Counts) Counts {
	return Counts{c.Requests + o.Requests, c.Errors + o.Errors, c.Slow + o.Slow, c.Missing + o.Missing, c.Found + o.Found}
}

// Minus returns what was counted after o.
func (c Counts) Minus(o Counts) Counts {
	return c.Plus(Counts{-o.Requests, -o.Errors, -o.Slow, -o.Missing, -o.Found})
}

// Failed returns the number of failed requests. Missing pages count only if nearly nothing else is found.
func (c Counts) Failed() int64 {
	failed := c.Errors + c.Slow
	if c.Missing >= missingFactor*c.Found {
		failed += c.Missing
	}
	return min(failed, c.Requests)
}

// MostFail reports whether more than half of the requests have failed.
func (c Counts) MostFail() bool { return 2*c.Failed() > c.Requests }

// Load is a container's entry in the response to [OpCounts].
type Load struct {
	// Recent covers about the last ten seconds.
	Recent Counts `json:"r,omitzero"`
	// Outage is set while most requests have been failing for at least a minute, and covers that time.
	Outage Counts `json:"o,omitzero"`
}

// HistorySeconds is the greatest length of [History.Seconds].
const HistorySeconds = 120

// History is the response to [OpHistory]. The ingress retains it for an hour after the container has lost its routes.
type History struct {
	// Total covers the time since this process first sent the container a request.
	Total Counts `json:"total,omitzero"`
	// Waiting counts the requests whose outcome is not known yet.
	Waiting int64 `json:"waiting,omitempty"`
	// Seconds has an entry for each of the last seconds, oldest first. The last is the current one. Leading empty ones are omitted.
	Seconds []Counts `json:"seconds,omitempty"`
	// Popular lists the up to ten pages that the container's routes have answered most often with 200, to at least three addresses.
	Popular []Page `json:"popular,omitempty"`
	// Failing lists the up to ten pages with the container's most errors and slow requests.
	Failing []FailingPage `json:"failing,omitempty"`
}

// Page is the target of GET requests that had no query, cookie, credentials or upgrade.
type Page struct {
	Host string `json:"host"`
	Path string `json:"path"` // escaped, and with the route's prefix
}

// FailingPage is a page with its share of [History.Total].
type FailingPage struct {
	Page
	Errors int64 `json:"e,omitempty"`
	Slow   int64 `json:"s,omitempty"`
	// SlowLimit is how long a request for the page could wait, at its first failure, before it counted as slow.
	SlowLimit time.Duration `json:"limit,omitempty"`
}
