package delivery

import (
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
	"github.com/mesh-control/mesh/schema"
)

// choice is the version of each module that a push gives a node. The plan shows it, and the push sends it.
type choice struct {
	next splice.State
	// blocked explains the modules that keep their pushed version. It includes rejected, unless the push retries those.
	blocked  []api.Blocked
	rejected []api.Blocked
	// composedHash identifies the desired state, and postponed lists the modules that other changes hold back from it.
	composedHash string
	postponed    []string
	// idle is set if a [Selection] leaves the node as it is.
	idle bool
}

// choose takes the changes that are held back out of a node's desired state. The node must have been composed.
func (in pushInputs) choose(node string, retry bool) (choice, error) {
	current, last := in.composed[node], in.last[node]
	c := choice{next: current.state(), composedHash: current.declaration.Hash}
	for _, blocked := range current.blocked {
		if c.next.Has(blocked.Module) && len(last.Assignments) > 0 { // it keeps running with its old settings
			c.next = c.next.WithAssignment(last.State, blocked.Module)
		}
	}
	held := map[string]api.Blocked{}
	maps.Copy(held, in.linked)
	maps.Copy(held, in.leftVolumes[node])
	maps.Copy(held, in.busy)
	in.selection.holdOthers(held, last.State, c.next)
	wanted, busy, err := withoutBusyModules(held, stopIncomplete(last, in.incomplete), c.next)
	if err != nil {
		return c, err
	}
	for _, b := range busy {
		c.postponed = append(c.postponed, b.Module)
	}
	c.blocked = slices.Concat(current.blocked, withoutAddressChanges(busy, last.State, c.next))
	if c.next, c.rejected, err = in.rejections.HoldBack(last, wanted); err != nil {
		return c, err
	}
	if retry {
		c.next = wanted
	} else {
		c.blocked = append(c.blocked, c.rejected...)
	}
	return in.selection.narrow(c, last, retry)
}

// withoutAddressChanges drops the consumers that have no change of their own. They are not behind: they have the address that works.
func withoutAddressChanges(blocked []api.Blocked, last, next splice.State) []api.Blocked {
	return slices.DeleteFunc(slices.Clone(blocked), func(b api.Blocked) bool {
		return b.Reason == awaitsProvider && last.Version(b.Module).Key() == next.Version(b.Module).Key()
	})
}

func (c choice) rejectedModules() (modules []string) {
	for _, b := range c.rejected {
		modules = append(modules, b.Module)
	}
	return modules
}

// hash returns [api.NodePlan.Hash]. It covers the modules that are held back, so that a push cannot release one that its plan did not.
func (c choice) hash(retry bool) string {
	held := slices.Clone(c.postponed)
	if !retry {
		held = append(held, c.rejectedModules()...)
	}
	if len(held) == 0 {
		return c.composedHash
	}
	slices.Sort(held)
	return schema.Digest([]byte(c.composedHash + " without " + strings.Join(held, " ")))
}

// modulesHashPrefix marks a result of [Reviewed.ModulesHash].
const modulesHashPrefix = "modules:"

func hashModules(state splice.State) string {
	var text strings.Builder
	for _, module := range slices.Sorted(maps.Keys(state.Modules)) {
		text.WriteString(module + state.Content(module))
	}
	return modulesHashPrefix + schema.Digest([]byte(text.String()))
}

// ModulesHash can replace the plan's hash for a later wave. It covers only the node's replicas, because an earlier wave changes the
// grants of their providers.
func (r Reviewed) ModulesHash() string { return hashModules(r.Next.Expand()) }

// matches reports whether c is the plan with the given hash. It may hold more back than a plan that held nothing, and a retry may follow
// a plan without one.
func (c choice) matches(hash string, retry bool) bool {
	if strings.HasPrefix(hash, modulesHashPrefix) {
		return hash == hashModules(c.next)
	}
	return hash == c.composedHash || hash == c.hash(retry) || hash == c.hash(false)
}
