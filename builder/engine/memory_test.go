package engine

import "testing"

func TestMemoryLimitFollowsAvailableMemory(t *testing.T) {
	for meminfo, want := range map[string]int64{
		"MemFree: 1 kB\nMemAvailable:  1048576 kB\n": 896 << 20, "MemAvailable: 9999999 kB": 1536 << 20, "MemAvailable: 0 kB": 512 << 20, "": 1536 << 20,
	} {
		if got := (Limits{Memory: 1536 << 20, FollowAvailable: true}).memoryFor(meminfo); got != want {
			t.Errorf("limit for %q = %d, want %d", meminfo, got, want)
		}
		if got := (Limits{Memory: 4 << 30}).memoryFor(meminfo); got != 4<<30 {
			t.Errorf("fixed limit for %q = %d, want 4 GiB", meminfo, got)
		}
	}
}
