// Package queue orders the changes of one module: deploys, releases, rollbacks, scaling, restores, moves and removals.
//
// The queue has no table. Its entries are the rows that those changes store anyway, so a crash or an older controller leaves
// no stale entry. Each caller reads the entries that can affect its change, and passes them to [Decide].
//
// A change that waits for a build or a confirmation blocks nobody. In return, a later change may overrule it.
package queue

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// Number is a change's place in the order of requests. All changes are numbered from the IDs of releases, under the lock on
// the assignments.
type Number struct {
	Release int64 // the ID of a release, or for any other change that of the last release before it
	Offset  int64 // zero for a release; it orders the other changes between two releases
}

// Last returns the number of a change that follows all stored ones.
func Last() Number { return Number{Release: math.MaxInt64} }

// Compare returns a negative value if n was requested before other, and a positive one if after.
func (n Number) Compare(other Number) int {
	return cmp.Or(cmp.Compare(n.Release, other.Release), cmp.Compare(n.Offset, other.Offset))
}

// Kind selects the rules for a change.
type Kind int

// The kinds of change.
const (
	Deploy     Kind = iota // a deploy or launch, which builds and plans before it starts a Release
	Release                // releases the module's desired version, for a deploy or a push
	Adjustment             // a release that no rollback undoes: scaling, or an older controller's push
	Rollback               // of the module, or of one of its nodes
	DataChange             // a restore, move or deletion of data
	DataStep               // a release that a DataChange has started
	Removal                // of the module, or of a tenant's replicas
)

func (k Kind) isRelease() bool {
	return k == Release || k == Adjustment || k == Rollback || k == DataStep
}

// Phase is the progress of a change.
type Phase int

// The phases of a change.
const (
	Preparing Phase = iota // it waits for a build or a confirmation
	Ready                  // it needs only its turn
	Running
	Succeeded
	Failed
)

// Entry is one change of a module.
type Entry struct {
	Number Number
	Kind   Kind
	Phase  Phase
	Name   string // for display, such as "shop v7"
	By     string

	Manifest string    // the build that it has chosen; empty if it keeps the deployed one, or has none yet
	Built    time.Time // when Manifest was recorded
	// Tentative is set for a Deploy that has stored a change, such as of the config, and undoes that if it fails.
	Tentative bool
	// Outdated is set for a running Release whose version a Deploy is about to replace. The Deploy's own release then ends it.
	Outdated bool
}

// Action is what a change must do now.
type Action int

// The results of [Decide].
const (
	Run Action = iota
	Wait
	Overruled
)

// Decision is an action and its cause.
type Decision struct {
	Action Action
	Cause  Entry // the change to wait for, or the one that overrules
}

// Decide returns whether a change runs, waits or is overruled. others holds the module's other changes in any order.
func Decide(change Entry, others []Entry) Decision {
	var blockers []Entry
	for _, other := range others {
		if other.overrules(change) {
			return Decision{Overruled, other}
		}
		if other.blocks(change) {
			blockers = append(blockers, other)
		}
	}
	if len(blockers) == 0 {
		return Decision{Action: Run}
	}
	data := slices.IndexFunc(blockers, func(e Entry) bool { return e.Kind == DataChange })
	switch {
	case data < 0:
		return Decision{Wait, slices.MinFunc(blockers, func(a, b Entry) int { return a.Number.Compare(b.Number) })}
	case change.Kind == DataStep: // it passes the releases that wait for its restore or move
		return Decision{Action: Run}
	}
	return Decision{Wait, blockers[data]}
}

// overrules reports whether e is a later request that change would undo.
func (e Entry) overrules(change Entry) bool {
	switch {
	case e.Number.Compare(change.Number) <= 0:
		return false
	case change.Kind == Release:
		return e.Kind == Rollback
	case change.Kind != Deploy:
		return false
	case e.Kind == Rollback, e.Kind == Removal:
		return true
	case change.Manifest == "", e.Manifest == "", e.Manifest == change.Manifest:
		return false
	case e.Kind == Deploy:
		return e.Phase == Running || e.Phase == Succeeded
	}
	// A plain release does not poll the source, so it may have sent a build that was already outdated.
	return e.Phase == Succeeded && e.Built.After(change.Built)
}

// blocks reports whether change must wait until e has ended.
func (e Entry) blocks(change Entry) bool {
	earlier := e.Number.Compare(change.Number) < 0
	switch {
	case e.Phase == Succeeded, e.Phase == Failed, e.Outdated && change.Kind == Deploy:
		return false
	case e.Kind == Deploy:
		return change.Kind == Deploy && !change.Tentative && (e.Tentative || (earlier && e.Phase == Ready))
	case e.Kind == Removal: // it refuses the other kinds, or needs them to take the module off its nodes
		return change.Kind == Removal && earlier
	case change.Kind.isRelease(), change.Kind == DataChange:
		return earlier
	}
	return true // a deploy or removal plans from the result of every release, also of one that has passed it
}
