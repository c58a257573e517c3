package usage

import (
	"fmt"
	"io/fs"
	"strconv"
	"strings"
	"time"
)

// tick is the unit of CPU time in procfs on every architecture that Go supports.
const tick = 10 * time.Millisecond

// maxProcesses bounds the work of measuring a service that has no cgroup. A larger one is not measured.
const maxProcesses = 1000

// systemCPU returns the time that all cores have spent on work, without idle, I/O wait and stolen time.
func systemCPU(root fs.FS) *time.Duration {
	var user, nice, system, idle, wait, irq, softIRQ int64
	if _, err := fmt.Sscanf(readText(root, "proc/stat"), "cpu %d %d %d %d %d %d %d", &user, &nice, &system, &idle, &wait, &irq, &softIRQ); err != nil {
		return nil
	}
	return new(time.Duration(user+nice+system+irq+softIRQ) * tick)
}

// ReadMeminfo returns the machine's total and available memory in bytes. Both are 0 if either cannot be read.
func ReadMeminfo(root fs.FS) (total, available int64) {
	text := readText(root, "proc/meminfo")
	totalKiB, availableKiB := findCount(text, "MemTotal:"), findCount(text, "MemAvailable:")
	if totalKiB == nil || availableKiB == nil {
		return 0, 0
	}
	return *totalKiB << 10, *availableKiB << 10
}

// systemMemory returns the bytes that are not available to new programs.
func systemMemory(root fs.FS) *int64 {
	total, available := ReadMeminfo(root)
	if total == 0 {
		return nil
	}
	return new(total - available)
}

// measureProcessTree measures a process and its descendants. Pages that processes can share are counted only for the
// first; otherwise a server such as PostgreSQL would count its buffers once per connection.
func measureProcessTree(root fs.FS, pid int) (cpu *time.Duration, memory *int64) {
	var totalCPU time.Duration
	var totalKiB int64
	pids := []string{strconv.Itoa(pid)}
	for i := 0; i < len(pids); i++ {
		dir, memoryKey := "proc/"+pids[i], "RssAnon:"
		if i == 0 {
			memoryKey = "VmRSS:"
		}
		used, kiB := processCPU(readText(root, dir+"/stat")), findCount(readText(root, dir+"/status"), memoryKey)
		if (i == 0 && (used == nil || kiB == nil)) || len(pids) > maxProcesses {
			return nil, nil
		}
		if used != nil {
			totalCPU += *used
		}
		if kiB != nil {
			totalKiB += *kiB
		}
		pids = append(pids, children(root, dir)...)
	}
	return &totalCPU, new(totalKiB << 10)
}

// processCPU returns the CPU time of a process and its reaped children, given the text of /proc/PID/stat.
func processCPU(stat string) *time.Duration {
	fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:]) // the program's name may contain spaces and parentheses
	if len(fields) < 15 {
		return nil
	}
	var total time.Duration
	for _, field := range fields[11:15] { // utime, stime, cutime and cstime
		ticks := parseCount(field)
		if ticks == nil {
			return nil
		}
		total += time.Duration(*ticks) * tick
	}
	return &total
}

// readText returns a file's content, or "" if it cannot be read.
func readText(root fs.FS, name string) string {
	data, _ := fs.ReadFile(root, name)
	return string(data)
}

// findCount returns the number that follows key at the start of a line, or nil.
func findCount(text, key string) *int64 {
	for line := range strings.Lines(text) {
		if !strings.HasPrefix(line, key) {
			continue
		}
		if fields := strings.Fields(line); len(fields) > 1 && fields[0] == key {
			return parseCount(fields[1])
		}
	}
	return nil
}

// parseCount returns nil unless text is a number that is not negative.
func parseCount(text string) *int64 {
	n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	if err != nil || n < 0 {
		return nil
	}
	return &n
}
