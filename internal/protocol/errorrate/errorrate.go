// Package errorrate decides whether too many of a replica's requests fail. The host counts them with a [Tracker], and reports a
// [Status] for each module. The controller decides what that means for a release.
package errorrate

import (
	"encoding/json"
	"fmt"

	"github.com/mesh-control/mesh/schema"
)

// InventoryKey is the key in a report's inventory that maps each module with routes to its [Status]. Older hosts omit it, and so do
// those with an older ingress.
const InventoryKey = "errorRates"

// Counts holds a number of requests, and of the errors among them.
type Counts struct {
	Requests int64 `json:"requests,omitempty"`
	Errors   int64 `json:"errors,omitempty"`
}

// Plus returns the sum of two counts.
func (c Counts) Plus(other Counts) Counts {
	return Counts{Requests: c.Requests + other.Requests, Errors: c.Errors + other.Errors}
}

// Share returns the share of errors, which is 0 without requests.
func (c Counts) Share() float64 { return float64(c.Errors) / float64(max(c.Requests, 1)) }

// MostFail reports whether more than half of the requests have failed.
func (c Counts) MostFail() bool { return 2*c.Errors > c.Requests }

// Verdict compares a version's errors with those of the last version that worked.
type Verdict string

// The verdicts. The zero value means that the version is not known to be worse.
const (
	// Unavailable is like Worse, but needs the application's own 503 responses, which still occur. They may be a warm-up.
	Unavailable Verdict = "unavailable"
	Worse       Verdict = "worse"
)

// Status describes the requests of the version of a module that runs on a node.
type Status struct {
	// Generation is that of the declaration in which the host first applied the version, since its own start.
	Generation int64 `json:"generation"`
	// Seen counts the version's requests. With a verdict, it and Previous cover only the container that has caused it.
	Seen     Counts  `json:"seen,omitzero"`
	Previous Counts  `json:"previous,omitzero"`
	Verdict  Verdict `json:"verdict,omitempty"`
	// Recent counts the requests of about the last ten seconds.
	Recent Counts `json:"recent,omitzero"`
	// Outage is set while most requests have been failing for at least a minute, and counts those of that time.
	Outage Counts `json:"outage,omitzero"`
}

// DescribeVerdict returns the counts behind the verdict.
func (s Status) DescribeVerdict() string {
	seen := fmt.Sprintf("%d of %d requests failed", s.Seen.Errors, s.Seen.Requests)
	if s.Previous.Requests == 0 {
		return seen
	}
	return fmt.Sprintf("%s, against %d of %d with the previous version", seen, s.Previous.Errors, s.Previous.Requests)
}

// ReportOf returns a report's statuses by module.
func ReportOf(r schema.Report) (statuses map[string]Status) {
	_ = json.Unmarshal(r.Inventory[InventoryKey], &statuses) // absent if the host counts nothing
	return statuses
}
