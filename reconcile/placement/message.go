package placement

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Words formats the rejection as "filter: reason", or as the filter alone if the two are equal.
func (r Rejected) Words() string {
	if r.Reason == r.Filter {
		return r.Filter
	}
	return r.Filter + ": " + r.Reason
}

// maxReasons limits the number of distinct node rejection reasons that [Result.Unschedulable] lists.
const maxReasons = 5

// Unschedulable explains why no node was chosen, or returns "" if one was. The text is deterministic:
//
//	no node fits (12 nodes): 7 × rack-a: full, 5 × claims: port 5432 held by postgres
func (r Result) Unschedulable() string {
	if len(r.Chosen) > 0 {
		return ""
	}
	counts := map[string]int{}
	for _, rejected := range r.Rejected {
		counts[rejected.Words()]++
	}
	reasons := make([]string, 0, len(counts))
	for reason := range counts {
		reasons = append(reasons, reason)
	}
	slices.SortFunc(reasons, func(a, b string) int {
		return cmp.Or(cmp.Compare(counts[b], counts[a]), strings.Compare(a, b))
	})
	more := 0
	for i, reason := range reasons {
		if i >= maxReasons {
			more += counts[reason]
			continue
		}
		reasons[i] = fmt.Sprintf("%d × %s", counts[reason], reason)
	}
	reasons = reasons[:min(maxReasons, len(reasons))]
	if more > 0 {
		reasons = append(reasons, fmt.Sprintf("%d × other reasons", more))
	}
	message := "no node fits"
	if r.Lacks != "" {
		message = "only " + r.Lacks
	}
	message += fmt.Sprintf(" (%d nodes)", r.Nodes)
	if r.Nodes == 1 {
		message = strings.Replace(message, "nodes)", "node)", 1)
	}
	if len(reasons) > 0 {
		message += ": " + strings.Join(reasons, ", ")
	}
	return message
}
