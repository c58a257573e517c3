package host

import (
	"fmt"
	"os"
	"path"
	"runtime"
	"strings"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/host/internal/usage"
	"github.com/mesh-control/mesh/schema"
)

// availableMemory returns the kernel's estimate of available memory in bytes.
func availableMemory() int64 {
	_, available := usage.ReadMeminfo(os.DirFS("/"))
	return available
}

// machineCapacity is a machine's size, and the cgroups that determine it.
type machineCapacity struct {
	schema.Capacity
	limitedBy usage.Machine
}

// readCapacity returns the machine's CPU and memory, capped by this process's cgroup limits, and the size of
// the disk that holds stateDir. Tests set root to a directory with a fake /proc and /sys; otherwise it is "".
func readCapacity(root, stateDir string) machineCapacity {
	var c machineCapacity
	c.CPU, c.Disk = 1000*int64(runtime.NumCPU()), files.TotalSpace(stateDir)
	c.Memory, _ = usage.ReadMeminfo(os.DirFS(root + "/"))
	groups, _ := os.ReadFile(root + "/proc/self/cgroup")
	for line := range strings.Lines(string(groups)) { // cgroup v1: "4:cpu,cpuacct:/name"; v2: "0::/name"
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) < 3 {
			continue
		}
		group := path.Clean("/" + fields[2])
		// Skip the host's own systemd unit: workloads run outside it, so its limits do not apply to them.
		if strings.HasSuffix(group, ".service") {
			group = path.Dir(group)
		}
		for controller := range strings.SplitSeq(fields[1], ",") {
			applyCgroupLimits(&c, root, path.Join("sys/fs/cgroup", controller), group)
		}
	}
	return c
}

// applyCgroupLimits caps the CPU and memory in c at the limits of a cgroup and its ancestors.
//
// Missing cgroup directories are skipped. They are normal inside a container, which sees only its own cgroup,
// mounted as the root.
func applyCgroupLimits(c *machineCapacity, root, hierarchy, group string) {
	for ; ; group = path.Dir(group) {
		dir := path.Join(hierarchy, group)
		read := func(name string) string {
			text, _ := os.ReadFile(path.Join(root, "/", dir, name))
			return string(text)
		}
		// A machine has either the cgroup v2 files or the v1 files. Missing files read as "", so
		// concatenating both yields the version that exists. An unlimited value (-1 or "max") parses as
		// negative or zero, and is ignored below.
		var memory, quota, period int64
		_, _ = fmt.Sscan(read("memory.max")+read("memory.limit_in_bytes"), &memory)
		_, _ = fmt.Sscan(read("cpu.max")+read("cpu.cfs_quota_us")+read("cpu.cfs_period_us"), &quota, &period)
		if memory > 0 && memory < c.Memory {
			c.Memory, c.limitedBy.MemoryCgroup = memory, dir
		}
		if quota > 0 && period > 0 && 1000*quota/period < c.CPU {
			c.CPU, c.limitedBy.CPUCgroup = 1000*quota/period, dir
		}
		if group == "/" {
			return
		}
	}
}
