// Package errorrate decides whether a new version fails more of its visitors' requests than the previous one. The ingress counts them,
// the host judges them with a [Soak], and reports a [Status] for each module.
package errorrate

import (
	"encoding/json"
	"fmt"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/schema"
)

// InventoryKey is the key in a report's inventory that maps each module with requests or a soak to its [Status].
const InventoryKey = "errorRates"

// Counts describes a number of requests.
type Counts = control.Counts

// Verdict is the result of a soak in which requests have failed.
type Verdict string

// The verdicts. The zero value means that there is nothing to report.
const (
	// Worse means that the host has rolled the version back, if it had a previous one.
	Worse Verdict = "worse"
	// Shared means that the previous version fails the same requests.
	Shared Verdict = "shared"
	// Returned means that requests still fail, but the previous version was tried again and was no better.
	Returned Verdict = "returned"
	// Converted means that the version is worse but stays, because it works for most requests and may have converted its data.
	Converted Verdict = "converted"
)

// Status describes the requests of the version of a module that runs on a node.
type Status struct {
	// Generation is that of the declaration that has asked for the version's soak, or 0.
	Generation int64 `json:"generation,omitempty"`
	// Soaking is set until the host has decided and has removed the other version. The module's outcome is not final until then.
	Soaking bool `json:"soaking,omitempty"`
	// Seen counts the requests of the soak, and Previous those with which it is compared.
	Seen     Counts  `json:"seen,omitzero"`
	Previous Counts  `json:"previous,omitzero"`
	Verdict  Verdict `json:"verdict,omitempty"`
	// SinceJob counts the previous version's requests from the start of a release job, which may have broken it.
	SinceJob Counts `json:"sinceJob,omitzero"`
	// Recent counts the requests of about the last ten seconds.
	Recent Counts `json:"recent,omitzero"`
	// Outage is set while most requests have been failing for at least a minute, and counts those of that time.
	Outage Counts `json:"outage,omitzero"`
}

// DescribeVerdict returns the counts behind the verdict.
func (s Status) DescribeVerdict() string {
	seen := fmt.Sprintf("%d of %d requests failed", s.Seen.Failed(), s.Seen.Requests)
	if s.Previous.Requests == 0 {
		return seen
	}
	return fmt.Sprintf("%s, against %d of %d with the previous version", seen, s.Previous.Failed(), s.Previous.Requests)
}

// ReportOf returns a report's statuses by module.
func ReportOf(r schema.Report) (statuses map[string]Status) {
	_ = json.Unmarshal(r.Inventory[InventoryKey], &statuses) // absent if the host counts nothing
	return statuses
}
