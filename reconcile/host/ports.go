package host

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/reconcile/host/engine"
)

// startContainer starts a container. If one of its ports is in use, the error names the port's owner.
func (e *environment) startContainer(ctx context.Context, id string) error {
	err := e.engine.Start(ctx, id)
	if taken := (*engine.PortTaken)(nil); errors.As(err, &taken) {
		return fmt.Errorf("%w by %s", err, e.describePortOwner(ctx, taken.Port))
	}
	return err
}

// describePortOwner names the container or process that listens on a port. It checks containers first,
// because for a published port the listening process is just the engine's port proxy.
func (e *environment) describePortOwner(ctx context.Context, port int) string {
	if c, found := e.engine.Publishing(ctx, port); found {
		return fmt.Sprintf("container %s (%.12s)", c.Name, c.ID)
	}
	return describeListener(Listener(port))
}

// describeListener names a process that listens on a port for which no container was found. That search can also have failed.
func describeListener(pid int, program string) string {
	if pid == 0 {
		return "an unknown process: run ss -lntup on the node to find it"
	}
	process := fmt.Sprintf("process %d (%s)", pid, program)
	if program == "docker-proxy" { // freeLeakedPorts cannot restart every engine
		return process + ": if docker ps shows no container with this port, restart Docker, which can keep a port after a power cut"
	}
	return process
}

// listenerLookupAttempts is how many times [Listener] searches for a port's owner. It retries because the
// kernel's socket tables can omit an entry while sockets open and close.
const listenerLookupAttempts = 3

// Listener returns the pid and program name of the process that listens on a local port. The pid is 0 if
// there is none, or if the caller lacks permission to see it.
func Listener(port int) (pid int, program string) {
	for range listenerLookupAttempts {
		if pid, program = findProcessListeningOnPort(port); pid != 0 {
			break
		}
	}
	return pid, program
}

func findProcessListeningOnPort(port int) (pid int, program string) {
	sockets := listeningSockets(port)
	if len(sockets) == 0 {
		return 0, ""
	}
	names, _ := filepath.Glob("/proc/[0-9]*/fd/*")
	for _, name := range names {
		if to, err := os.Readlink(name); err != nil || !slices.Contains(sockets, to) {
			continue
		}
		process := filepath.Dir(filepath.Dir(name))
		command, _ := os.ReadFile(filepath.Join(process, "comm"))
		pid, _ = strconv.Atoi(filepath.Base(process))
		return pid, strings.TrimSpace(string(command))
	}
	return 0, ""
}

// listeningSockets returns the sockets bound to a port, in the "socket:[inode]" form of the links in
// /proc/<pid>/fd.
func listeningSockets(port int) []string {
	const local, state, inode = 1, 3, 9 // column indexes in socket tables such as /proc/net/tcp
	var sockets []string
	for table, listenState := range map[string]string{"tcp": "0A", "tcp6": "0A", "udp": "07", "udp6": "07"} {
		text, _ := os.ReadFile("/proc/net/" + table)
		for line := range strings.Lines(string(text)) {
			fields := strings.Fields(line)
			if len(fields) <= inode || fields[state] != listenState {
				continue
			}
			_, number, _ := strings.Cut(fields[local], ":")
			if at, err := strconv.ParseUint(number, 16, 16); err == nil && int(at) == port {
				sockets = append(sockets, "socket:["+fields[inode]+"]")
			}
		}
	}
	return sockets
}
