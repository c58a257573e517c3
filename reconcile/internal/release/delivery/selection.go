package delivery

import (
	"maps"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/contract/parent"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
)

// selection applies a [parent.Selection]. It is nil for a push of every module, and its methods then change nothing.
type selection parent.Selection

func selectionOf(c *extension.MethodContext) *selection { return (*selection)(c.Parent.Selection) }

// holdOthers adds the changed modules that are not selected to held. They are held without a reason, because no result shows them.
func (s *selection) holdOthers(held map[string]api.Blocked, last, next splice.State) {
	if s == nil {
		return
	}
	for _, module := range splice.Changed(last, next) {
		isBrought := func(a api.Assignment) bool { return a.Module == module && a.Origin == inventory.OriginBrought }
		isNewDependency := s.Providers[module] && !last.Has(module) && slices.ContainsFunc(next.Assignments, isBrought)
		if _, isHeld := held[module]; !isHeld && !s.Modules[module] && !isNewDependency {
			held[module] = api.Blocked{Module: module}
		}
	}
}

// narrow completes a choice from which the other modules have been taken.
func (s *selection) narrow(c choice, last Pushed, retry bool) (choice, error) {
	if s == nil {
		return c, nil
	}
	c.rejected = s.keepSelected(c.rejected)
	c.postponed = nil
	sections := splice.ChangedSections(last.State, c.next)
	sendsSections := s.Sections && sections != nil
	retries := retry && len(c.rejected) > 0
	c.idle = !sendsSections && !retries && len(splice.Changed(last.State, c.next)) == 0
	if sections != nil && !s.Sections && last.Generation > 0 {
		next := c.next.WithSections(last.State)
		if !c.idle { // as in a deploy
			next = next.WithRegistry(c.next)
		}
		var err error
		if c.next, err = next.Arranged(c.next); err != nil {
			return c, err
		}
	}
	c.composedHash = c.next.Hash
	return c, nil
}

func (s *selection) keepSelected(blocked []api.Blocked) []api.Blocked {
	if s == nil {
		return blocked
	}
	return slices.DeleteFunc(slices.Clone(blocked), func(b api.Blocked) bool { return !s.Modules[b.Module] })
}

// limitUnfinished keeps the push from changing back what the releases of other modules are about to send.
func (s *selection) limitUnfinished(u Unfinished) Unfinished {
	if s == nil {
		return u
	}
	limited := Unfinished{Targets: map[string]map[string]splice.State{}, Scaled: u.Scaled}
	for node, targets := range u.Targets {
		limited.Targets[node] = maps.Clone(targets)
		maps.DeleteFunc(limited.Targets[node], func(module string, _ splice.State) bool { return !s.Modules[module] })
	}
	return limited
}
