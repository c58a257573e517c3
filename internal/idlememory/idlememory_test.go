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
