package appdata

import (
	"cmp"
	"slices"
	"time"
)

const (
	// pointsDiskPercent is the share of the disk that spare points may take.
	pointsDiskPercent = 10
	// maxWrittenPoints, for each module, bounds the node's report.
	maxWrittenPoints = 30
	// maxIgnoredPoints applies to each container.
	maxIgnoredPoints = 5
	// maxPeriodicPoints applies to each module.
	maxPeriodicPoints = 48
)

// pointKind lists the kinds of points that can be evicted, starting with the more valuable.
type pointKind int

const (
	writtenPoint  pointKind = iota // the only copy of files that a container wrote outside its volumes
	routinePoint                   // a copy of a module's data from before a deploy
	periodicPoint                  // a copy that takes the place of a backup
	ignoredPoint                   // the files of a container that do not count as data
)

// isTooMany reports whether a group has no room for its spare point with this number, counted from 1.
func (k pointKind) isTooMany(number int) bool {
	switch k {
	case writtenPoint:
		return number >= maxWrittenPoints
	case periodicPoint:
		return number >= maxPeriodicPoints
	case ignoredPoint:
		return number >= maxIgnoredPoints
	}
	return false
}

// localPoint is a restore point on this node that can be evicted.
type localPoint struct {
	routineInfo
	module, id string
	kind       pointKind
	series     string // separates the points of one module and kind that must not displace each other
	bytes      int64  // without the shared files
	shared     []sharedFile
	time       time.Time
}

// pointGroup identifies the points among which a newer one displaces an older one.
type pointGroup struct {
	module, series string
	kind           pointKind
}

func (p localPoint) group() pointGroup { return pointGroup{p.module, p.series, p.kind} }

// selectEvictions is the rule for deleting points before they expire. Spare points stay as far as they fit in share bytes.
// Protected ones do not count, so a large point displaces nothing, and a shared file counts once. The remaining points of ignored files
// and of deploys go only if the disk is about to fill, and that relieves it. hasRoom reports whether the disk is safe once some bytes
// are freed.
func selectEvictions(points []localPoint, share int64, hasRoom func(freed int64) bool) (evicted []localPoint) {
	kept, spare := splitProtected(points)
	held := newPointSet(kept)
	older := map[pointGroup]int{}
	for _, p := range spare {
		older[p.group()]++
		size := held.extraBytes(p)
		if p.kind.isTooMany(older[p.group()]) || size >= share {
			evicted = append(evicted, p)
			continue
		}
		share -= size
		held.add(p)
		kept = append(kept, p)
	}
	if !hasRoom(newPointSet(withoutWritten(points)).exclusive) {
		return evicted
	}
	gone := newPointSet(withoutWritten(evicted))
	slices.SortStableFunc(kept, func(a, b localPoint) int { return cmp.Compare(a.kind, b.kind) })
	for _, p := range slices.Backward(withoutWritten(kept)) {
		if !hasRoom(gone.exclusive) {
			evicted = append(evicted, p)
			gone.add(p)
		}
	}
	return evicted
}

// selectForSpace returns the least valuable of the spare points, as many as it takes to free some bytes. Those with written files go
// only if the disk is full, and that is enough.
func selectForSpace(spare []localPoint, bytes int64, isFull bool) (evicted []localPoint) {
	if !isFull || newPointSet(spare).exclusive < bytes {
		spare = withoutWritten(spare)
	}
	gone := newPointSet(nil)
	for _, p := range slices.Backward(spare) {
		if gone.exclusive < bytes {
			evicted = append(evicted, p)
			gone.add(p)
		}
	}
	return evicted
}

// splitProtected separates each module's newest point of each group, and that of its last release job, from the spare ones.
// An empty point protects nothing, and a torn one displaces no consistent one. Both results start with the most valuable.
func splitProtected(points []localPoint) (protected, spare []localPoint) {
	byValue := func(a, b localPoint) int { return cmp.Or(cmp.Compare(a.kind, b.kind), b.time.Compare(a.time)) }
	for _, p := range slices.SortedStableFunc(slices.Values(points), byValue) {
		supersedes := func(newer localPoint) bool {
			return newer.group() == p.group() && (newer.BeforeJob || !p.BeforeJob) && (!newer.Torn || p.Torn)
		}
		if p.Empty || slices.ContainsFunc(protected, supersedes) {
			spare = append(spare, p)
		} else {
			protected = append(protected, p)
		}
	}
	return protected, spare
}

func withoutWritten(points []localPoint) []localPoint {
	return slices.DeleteFunc(slices.Clone(points), func(p localPoint) bool { return p.kind == writtenPoint })
}
