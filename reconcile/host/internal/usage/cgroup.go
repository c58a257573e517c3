package usage

import (
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"
)

const cgroupMount = "sys/fs/cgroup"

// defaultCgroups lists where Docker and Podman put a container, with the systemd and cgroupfs drivers.
var defaultCgroups = []string{"system.slice/docker-%s.scope", "docker/%s", "machine.slice/libpod-%s.scope", "libpod_parent/libpod-%s"}

// measure returns a workload's total CPU time and its current memory. Either is nil if it cannot be read.
func measure(root fs.FS, w Workload) (cpu *time.Duration, memory *int64) {
	membership := readText(root, fmt.Sprintf("proc/%d/cgroup", w.PID))
	if dir := locateCgroup(root, w, membership, "cpuacct"); dir != "" {
		cpu = cgroupCPU(root, dir)
	}
	if dir := locateCgroup(root, w, membership, "memory"); dir != "" {
		memory = cgroupMemory(root, dir)
	}
	if w.Container == "" && (cpu == nil || memory == nil) {
		return measureProcessTree(root, w.PID)
	}
	return cpu, memory
}

// locateCgroup returns the directory of a workload's own cgroup for a controller, or "".
func locateCgroup(root fs.FS, w Workload, membership, controller string) string {
	if w.Container == "" {
		return findCgroup(root, membership, controller, fmt.Sprintf("-%d.scope", w.PID)) // the systemd scope that the host created
	}
	// Engines put a container's ID in the name of its cgroup. Requiring it rejects a PID that has been reused.
	if dir := findCgroup(root, membership, controller, w.Container); dir != "" {
		return dir
	}
	// The PID is of no use if the engine is in another PID namespace.
	for _, hierarchy := range []string{controller, ""} {
		for _, format := range defaultCgroups {
			if dir := path.Join(cgroupMount, hierarchy, fmt.Sprintf(format, w.Container)); exists(root, dir) {
				return dir
			}
		}
	}
	return ""
}

func exists(root fs.FS, name string) bool {
	_, err := fs.Stat(root, name)
	return err == nil
}

// findCgroup returns the directory of the outermost cgroup of a process that has marker in its name, or "".
// membership is the text of /proc/PID/cgroup. The cgroup v1 hierarchy of the controller is preferred to v2.
func findCgroup(root fs.FS, membership, controller, marker string) string {
	var hierarchy, group string
	for line := range strings.Lines(membership) { // v1: "4:cpu,cpuacct:/name"; v2: "0::/name"
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		switch {
		case len(fields) < 3:
		case slices.Contains(strings.Split(fields[1], ","), controller):
			hierarchy, group = controller, fields[2]
		case fields[1] == "" && hierarchy == "":
			group = fields[2]
		}
	}
	names := strings.Split(path.Clean("/"+group), "/")
	last := slices.IndexFunc(names, func(name string) bool { return strings.Contains(name, marker) })
	// Inside a container without a cgroup namespace, only a subtree is mounted, so leading names may be missing.
	for first := 1; first <= last; first++ {
		if dir := path.Join(cgroupMount, hierarchy, path.Join(names[first:last+1]...)); exists(root, dir) {
			return dir
		}
	}
	return ""
}

// cgroupCPU returns the total CPU time of a cgroup of either version.
func cgroupCPU(root fs.FS, dir string) *time.Duration {
	if nanoseconds := parseCount(readText(root, dir+"/cpuacct.usage")); nanoseconds != nil {
		return new(time.Duration(*nanoseconds))
	}
	if microseconds := findCount(readText(root, dir+"/cpu.stat"), "usage_usec"); microseconds != nil {
		return new(time.Duration(*microseconds) * time.Microsecond)
	}
	return nil
}

// cgroupMemory returns the working set of a cgroup of either version: its memory without inactive file cache, as
// `docker stats` and Kubernetes define it.
func cgroupMemory(root fs.FS, dir string) *int64 {
	charged, cacheKey := parseCount(readText(root, dir+"/memory.current")), "inactive_file"
	if charged == nil {
		charged, cacheKey = parseCount(readText(root, dir+"/memory.usage_in_bytes")), "total_inactive_file"
	}
	cache := findCount(readText(root, dir+"/memory.stat"), cacheKey)
	if charged == nil || cache == nil {
		return charged
	}
	return new(max(0, *charged-*cache))
}
