package memoryguard

import (
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/mesh-control/mesh/reconcile/host/internal/usage"
)

func TestVictimsFollowTheKillOrder(t *testing.T) {
	type process struct {
		module            string
		mebibytes, adjust int64
	}
	for name, c := range map[string]struct {
		processes []process
		want      []int
	}{
		"a build before a larger application":     {[]process{{"shop", 600, 750}, {"builder", 150, 1000}, {"", 900, 0}}, []int{1}},
		"a leak before a small build":             {[]process{{"hog", 1300, 750}, {"builder", 50, 1000}}, []int{0}},
		"a build before a far larger application": {[]process{{"shop", 1300, 750}, {"builder", 300, 1000}}, []int{1}},
		"a candidate before its predecessor":      {[]process{{"shop", 950, 750}, {"shop candidate", 700, 750}}, []int{1}},
		"workers before a larger neighbour":       {[]process{{"shop", 300, 750}, {"hog", 150, 750}, {"hog", 140, 750}, {"hog", 130, 750}}, []int{1, 2}},
		"never another's process":                 {[]process{{"shop", 600, 750}, {"", 900, 1000}}, nil},
		"nothing if the cause is elsewhere":       {[]process{{"shop", 300, 750}, {"", 1400, 0}}, nil},
	} {
		var processes []usage.Process
		owners := map[int]Owner{}
		for pid, p := range c.processes {
			processes = append(processes, usage.Process{PID: pid, Bytes: p.mebibytes << 20, Adjust: p.adjust})
			module, isCandidate := strings.CutSuffix(p.module, " candidate")
			owners[pid] = Owner{Module: module, Expendable: isCandidate || module == "builder"}
		}
		if got, _ := chooseVictims(processes, owners, usage.Headroom{Total: 2000 << 20, Available: 90 << 20}); !slices.Equal(got, c.want) {
			t.Errorf("%s: victims = %v, want %v", name, got, c.want)
		}
	}
}

func TestShortageCountsCacheAndSwap(t *testing.T) {
	const ample = "MemAvailable: 9000000 kB"
	for _, c := range []struct {
		meminfo, cgroup, stat string
		want                  bool
	}{
		{meminfo: "MemAvailable: 90000 kB", want: true},
		{meminfo: "MemAvailable: 90000 kB\nSwapFree: 500000 kB"},
		{meminfo: "MemAvailable: 150000 kB"},
		{meminfo: "MemAvailable: 150000 kB", stat: "workingset_refault_file 50000", want: true},
		{meminfo: ample, stat: "workingset_refault_file 50000"},
		{meminfo: ample, cgroup: "group", stat: "active_file 40000000\ninactive_file 40000000", want: true},
		{meminfo: ample, cgroup: "group", stat: "active_file 900000000\ninactive_file 0"},
		{meminfo: "unreadable"},
	} {
		now := usage.ReadHeadroom(fstest.MapFS{
			"proc/meminfo": {Data: []byte(c.meminfo)}, "proc/vmstat": {Data: []byte(c.stat)},
			"group/memory.stat": {Data: []byte(c.stat)}, "group/memory.current": {Data: []byte("2000000000")},
		}, 2e9, c.cgroup)
		if got := isShort(usage.Headroom{}, now, time.Second); got != c.want {
			t.Errorf("%+v: shortage = %v", c, got)
		}
	}
}
