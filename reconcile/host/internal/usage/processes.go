package usage

import (
	"fmt"
	"io/fs"
	"strconv"
	"strings"
)

// ContainerProcesses returns the IDs of a container's processes. It finds none unless the container has a cgroup of its own.
func ContainerProcesses(root fs.FS, container string) (pids []int) {
	entries, _ := fs.ReadDir(root, "proc")
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		// Podman's monitor has a cgroup with the container's ID too.
		membership := strings.ReplaceAll(readText(root, "proc/"+entry.Name()+"/cgroup"), "conmon-"+container, "")
		if container != "" && strings.Contains(membership, container) {
			pids = append(pids, pid)
		}
	}
	return pids
}

// ProcessTree returns a process and its descendants, parents first.
func ProcessTree(root fs.FS, pid int) []int {
	pids := []int{pid}
	for i := 0; i < min(len(pids), maxProcesses); i++ {
		for _, child := range children(root, "proc/"+strconv.Itoa(pids[i])) {
			if pid, err := strconv.Atoi(child); err == nil {
				pids = append(pids, pid)
			}
		}
	}
	return pids
}

func children(root fs.FS, processDir string) (pids []string) {
	threads, _ := fs.ReadDir(root, processDir+"/task") // the process may have exited
	for _, thread := range threads {
		pids = append(pids, strings.Fields(readText(root, processDir+"/task/"+thread.Name()+"/children"))...)
	}
	return pids
}

// OOMKills returns the number of processes that the kernel has killed for lack of memory since the boot.
func OOMKills(root fs.FS) int64 { return orZero(findCount(readText(root, "proc/vmstat"), "oom_kill")) }

// Memory is a workload's working set in bytes, and the number of its processes that were killed for lack of memory.
type Memory struct{ Bytes, Kills int64 }

// ReadMemory returns the zero value for a workload without a cgroup of its own.
func ReadMemory(root fs.FS, w Workload) Memory {
	dir := locateCgroup(root, w, readText(root, fmt.Sprintf("proc/%d/cgroup", w.PID)), "memory")
	if dir == "" {
		return Memory{}
	}
	events := readText(root, dir+"/memory.events") + readText(root, dir+"/memory.oom_control") // cgroup v2 and v1
	return Memory{Bytes: orZero(cgroupMemory(root, dir)), Kills: orZero(findCount(events, "oom_kill"))}
}

func orZero(n *int64) int64 {
	if n == nil {
		return 0
	}
	return *n
}
