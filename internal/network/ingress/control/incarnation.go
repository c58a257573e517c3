package control

import (
	"bytes"
	"os"
	"strconv"
	"sync"
)

// Running reports whether the process that owned the backend's address at the time of [Client.Set] still runs.
func (b Backend) Running() bool { return b.Incarnation == incarnation(b.PID) }

// incarnation distinguishes a process from others with the same PID, by boot and start time. For a process that is
// not visible, it identifies only the boot.
func incarnation(pid int) string {
	const startTimeField = 19 // counted from the field after the command name; see proc_pid_stat(5)
	stat, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	if len(fields) <= startTimeField {
		return bootID()
	}
	return bootID() + "/" + string(fields[startTimeField])
}

var bootID = sync.OnceValue(func() string {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return string(bytes.TrimSpace(id))
})
