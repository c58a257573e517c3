package queue

import (
	"strconv"
	"testing"
	"time"
)

func TestDecide(t *testing.T) {
	entry := func(number int64, kind Kind, phase Phase) Entry {
		return Entry{Number: Number{Release: number}, Kind: kind, Phase: phase}
	}
	withBuild := func(e Entry, build int64) Entry {
		e.Manifest = strconv.FormatInt(build, 10)
		e.Built = time.Unix(build, 0)
		return e
	}
	deploy := withBuild(entry(5, Deploy, Ready), 2)
	tentative := entry(6, Deploy, Preparing)
	tentative.Tentative = true
	for _, c := range []struct {
		name   string
		change Entry
		others []Entry
		want   Action
		cause  int64
	}{
		{"an unconfirmed deploy blocks nobody", deploy, []Entry{entry(4, Deploy, Preparing)}, Run, 0},
		{"ready deploys keep their order", deploy, []Entry{entry(6, Deploy, Ready), entry(4, Deploy, Ready)}, Wait, 4},
		{"a deploy waits for a release that has passed it", deploy, []Entry{entry(6, Adjustment, Running)}, Wait, 6},
		{"a deploy waits for a tentative change", deploy, []Entry{tentative}, Wait, 6},
		{"a tentative change does not wait in return", tentative, []Entry{deploy}, Run, 0},
		{"a later deploy of any other build overrules", deploy, []Entry{withBuild(entry(6, Deploy, Running), 1)}, Overruled, 6},
		{"a failed deploy does not overrule", deploy, []Entry{withBuild(entry(6, Deploy, Failed), 3)}, Run, 0},
		{"a release of a newer build overrules", deploy, []Entry{withBuild(entry(6, Release, Succeeded), 3)}, Overruled, 6},
		{"a release of an older build does not", deploy, []Entry{withBuild(entry(6, Release, Succeeded), 1)}, Run, 0},
		{"an earlier rollback only delays", deploy, []Entry{entry(4, Rollback, Running)}, Wait, 4},
		{"a rollback overrules a release", entry(5, Release, Running), []Entry{entry(6, Rollback, Ready)}, Overruled, 6},
		{"a rollback does not overrule scaling", entry(5, Adjustment, Ready), []Entry{entry(6, Rollback, Ready)}, Run, 0},
		{"a rollback waits for a move", entry(5, Rollback, Ready), []Entry{entry(3, Adjustment, Running), entry(4, DataChange, Running)}, Wait, 4},
		{"a move's step passes the waiting releases", entry(5, DataStep, Ready), []Entry{entry(3, DataChange, Running), entry(4, Release, Ready)}, Run, 0},
		{"a move does not wait for later releases", entry(5, DataChange, Running), []Entry{entry(6, Release, Ready)}, Run, 0},
		{"a removal's release does not wait for it", entry(5, Adjustment, Ready), []Entry{entry(4, Removal, Running)}, Run, 0},
		{"a removal waits for another", entry(5, Removal, Ready), []Entry{entry(4, Removal, Running)}, Wait, 4},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := Decide(c.change, c.others); got.Action != c.want || got.Cause.Number.Release != c.cause {
				t.Errorf("action = %d because of %d, want %d because of %d", got.Action, got.Cause.Number.Release, c.want, c.cause)
			}
		})
	}
}
