package idlememory

import "testing"

func TestHeapIsReleasedOnlyWhileIdleAndWorthwhile(t *testing.T) {
	var history allocations
	for _, step := range []struct {
		name              string
		totalMiB, liveMiB uint64
		want              bool
	}{
		{"busy", 100, 4, false},
		{"idle after work", 100, 4, true},
		{"little garbage", 101, 4, false},
		{"accumulated garbage", 102, 4, true},
		{"large live heap", 110, 1000, false},
	} {
		if got := history.shouldRelease(step.totalMiB<<20, step.liveMiB<<20); got != step.want {
			t.Errorf("%s: shouldRelease = %v, want %v", step.name, got, step.want)
		}
	}
}

func TestProgramIsEvictedOnceInEachLongPause(t *testing.T) {
	var history allocations
	var total uint64
	for _, pause := range []struct{ intervals, want int }{{3 * pauseIntervals, 1}, {pauseIntervals - 1, 0}, {pauseIntervals, 1}} {
		total += 2 * busyBytes
		evictions := 0
		for range 1 + pause.intervals {
			history.shouldRelease(total, 0)
			if history.hasJustPaused() {
				evictions++
			}
		}
		if evictions != pause.want {
			t.Errorf("evictions in a pause of %d intervals = %d, want %d", pause.intervals, evictions, pause.want)
		}
	}
}
