package engine

import (
	"regexp"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// oomKillRecord matches the kernel's summary of a kill for memory, with the seconds since boot and the victim's cgroup.
// Priorities above 7 belong to lines that a process has written.
var oomKillRecord = regexp.MustCompile(`(?m)^<[0-7]>\[ *([0-9.]+)\].*? oom-kill:.*?,task_memcg=([^,]*),`)

// kernelKilledForMemory reports whether the kernel's log has a kill for memory in the container's last run. It returns false
// if the log is unreadable, as it is in an unprivileged container.
func kernelKilledForMemory(c Container) bool {
	size, err := unix.Klogctl(unix.SYSLOG_ACTION_SIZE_BUFFER, nil)
	if err != nil {
		return false
	}
	log := make([]byte, size)
	size, err = unix.Klogctl(unix.SYSLOG_ACTION_READ_ALL, log)
	if err != nil {
		return false
	}
	var uptime unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &uptime); err != nil {
		return false
	}
	started := time.Duration(uptime.Nano()) - time.Since(c.Started)
	return hasOOMKill(string(log[:size]), c.ID, started)
}

// hasOOMKill reports whether log has a kill in the container's cgroup, later than the given time since boot.
func hasOOMKill(log, container string, after time.Duration) bool {
	for _, record := range oomKillRecord.FindAllStringSubmatch(log, -1) {
		at, err := time.ParseDuration(record[1] + "s")
		if err == nil && at > after && strings.Contains(record[2], container) {
			return true
		}
	}
	return false
}
