package host

import (
	"cmp"

	"github.com/mesh-control/mesh/internal/clock"
	"github.com/mesh-control/mesh/schema"
)

// maxRepairs is how many of the latest repairs each report lists.
const maxRepairs = 20

// isRepair reports whether a step restores a resource that has worked, as opposed to updating it or rolling it back.
func (u *moduleUpdate) isRepair(step Step, w DesiredResource) bool {
	item := u.snapshot.observed.Items[w.ID]
	if !u.release.hasIdenticalResource(w) || item.Unproven {
		return false
	}
	if step.Action == Create {
		_, setAside := u.snapshot.previous[w.ID]
		return !setAside && (!u.restoring || u.hasOutcome())
	}
	return step.Action == Start || (step.Action == Update && item.Drift != "")
}

// recordRepair adds a completed step to the repairs in the host's reports.
func (n *nodeState) recordRepair(step Step) {
	now := clock.Now().UTC()
	repair := schema.Repair{
		Number: now.UnixMicro(), // keeps increasing even if the state file is lost
		Time:   now, Resource: step.ID, Action: string(step.Action),
		Cause: n.secrets.redactSecrets(step.ID, cmp.Or(step.Reason, "it was missing")),
	}
	n.updateState(func(s *state) {
		for _, earlier := range s.Repairs {
			repair.Number = max(repair.Number, earlier.Number+1)
		}
		s.Repairs = append(s.Repairs[max(0, len(s.Repairs)+1-maxRepairs):], repair)
	})
	n.log.Info("resource repaired", "resource", repair.Resource, "action", repair.Action, "cause", repair.Cause)
	trySignal(n.reportDue)
}
