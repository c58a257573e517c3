package host

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/host/systemd"
)

const (
	// The files of the daemon that the service "docker" runs.
	dockerSocket  = "/run/docker.sock"
	dockerPIDFile = "/run/docker.pid"

	// maxDockerUptime is how long after its start Docker may be restarted. A later restart would interrupt containers that are in use.
	maxDockerUptime      = 10 * time.Minute
	dockerRestartTimeout = 3 * time.Minute
)

// freeLeakedPorts restarts Docker if it has booted with ports that no container publishes. It must precede the first update, which
// would fail on such a port or be interrupted by the restart.
func (e *environment) freeLeakedPorts(ctx context.Context) {
	pid, found := findNewDaemon(e.cfg.Engine, dockerSocket, dockerPIDFile)
	if !found {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, dockerRestartTimeout)
	defer cancel()
	ports, err := e.engine.LeakedPorts(ctx, pid)
	if len(ports) > 0 {
		e.log.Warn("restarting Docker, which holds ports that no container publishes", "ports", ports)
		err = e.restartDocker(ctx)
	}
	if err != nil {
		e.log.Warn("failed to free Docker's leaked ports", "error", err)
	}
}

// findNewDaemon returns the PID in pidFile, if the engine's address names socket and the daemon has started within maxDockerUptime.
func findNewDaemon(address, socket, pidFile string) (pid int, found bool) {
	used, err := os.Stat(strings.TrimPrefix(address, "unix://"))
	if err != nil {
		return 0, false
	}
	if served, err := os.Stat(socket); err != nil || !os.SameFile(used, served) {
		return 0, false
	}
	if written, err := os.Stat(pidFile); err != nil || time.Since(written.ModTime()) > maxDockerUptime {
		return 0, false
	}
	text, _ := os.ReadFile(pidFile)
	pid, err = strconv.Atoi(strings.TrimSpace(string(text)))
	return pid, err == nil
}

// restartDocker asks the service manager, because nothing might start a daemon that the host had stopped itself.
func (e *environment) restartDocker(ctx context.Context) error {
	if systemd.Runs() {
		return systemd.Restart(ctx, "docker.service") // this waits until Docker is ready
	}
	if err := exec.CommandContext(ctx, "service", "docker", "restart").Run(); err != nil {
		return fmt.Errorf("service docker restart: %w", err)
	}
	return backoff.Retry(ctx, backoff.Policy{Delay: e.waits.EngineReconnect}, func() error { return e.engine.Ping(ctx) })
}
