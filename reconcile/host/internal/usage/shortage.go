package usage

import (
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
)

// Headroom describes how close a machine is to running out of memory, in bytes.
type Headroom struct {
	Total     int64
	Available int64 // including the page cache and free swap
	Refaulted int64 // evicted file pages that had to be read again, since the boot
}

// ReadHeadroom measures a machine with the given memory. cgroup is the directory of the cgroup that limits it, or "". The result is
// the zero value if the kernel's files cannot be read.
func ReadHeadroom(root fs.FS, total int64, cgroup string) Headroom {
	meminfo := readText(root, "proc/meminfo")
	swap, availableKiB := orZero(findCount(meminfo, "SwapFree:"))<<10, findCount(meminfo, "MemAvailable:")
	if availableKiB == nil {
		return Headroom{}
	}
	available, counters := *availableKiB<<10, "proc/vmstat"
	if cgroup != "" {
		counters = cgroup + "/memory.stat"
	}
	stat := readText(root, counters)
	count := func(key string) int64 {
		return max(orZero(findCount(stat, key)), orZero(findCount(stat, "total_"+key)))
	} // v2 and v1
	if cgroup != "" {
		// cgroup v1 does not report how much kernel memory is reclaimable, so all of it counts as available.
		kernel := count("slab_reclaimable") + orZero(parseCount(readText(root, cgroup+"/memory.kmem.usage_in_bytes")))
		available = total - orZero(cgroupMemory(root, cgroup)) + count("active_file") + kernel
	}
	return Headroom{Total: total, Available: available + swap, Refaulted: count("workingset_refault_file") * int64(os.Getpagesize())}
}

// Process is a candidate for the OOM killer.
type Process struct {
	PID     int
	Bytes   int64  // private memory
	Adjust  int64  // oom_score_adj, or 0 if that is negative
	Cgroups string // the text of /proc/PID/cgroup
}

// LargeProcesses returns the processes with at least the given private memory. Unless cgroup is "", they are those below that directory.
func LargeProcesses(root fs.FS, minimum int64, cgroup string) (found []Process) {
	group := strings.TrimPrefix(strings.TrimPrefix(cgroup+"/", cgroupMount+"/"), "memory/")
	entries, _ := fs.ReadDir(root, "proc")
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		dir := "proc/" + entry.Name()
		var size, resident, shared int64
		_, _ = fmt.Sscan(readText(root, dir+"/statm"), &size, &resident, &shared) // it may have exited
		p := Process{PID: pid, Bytes: (resident - shared) * int64(os.Getpagesize())}
		if p.Bytes < minimum {
			continue
		}
		p.Adjust, p.Cgroups = orZero(parseCount(readText(root, dir+"/oom_score_adj"))), readText(root, dir+"/cgroup")
		if strings.Contains(p.Cgroups, strings.TrimSuffix(group, "/")) {
			found = append(found, p)
		}
	}
	return found
}

// HasExited reports whether a process has released its memory.
func HasExited(root fs.FS, pid int) bool {
	status := readText(root, fmt.Sprintf("proc/%d/status", pid))
	return status == "" || (strings.Contains(status, "State:\tZ") && orZero(findCount(status, "Threads:")) <= 1)
}
