package engine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/internal/engineread"
)

// LeakedPorts returns the sorted ports for which the Docker daemon with the given PID runs a proxy, although no container publishes them.
//
// After a power cut during a container's start, Docker 20.10 restores its ports at boot and never releases them. Killing the proxy does
// not help, because the daemon also reserves the port in memory.
func (e *Engine) LeakedPorts(ctx context.Context, daemonPID int) ([]int, error) {
	proxies := listPortProxies(daemonPID)
	if len(proxies) == 0 {
		return nil, nil
	}
	published, err := e.listPublishedPorts(ctx)
	if err != nil {
		return nil, err
	}
	remaining := listPortProxies(daemonPID) // a container may have stopped meanwhile
	maps.DeleteFunc(proxies, func(pid, port int) bool { return published[port] || remaining[pid] != port })
	return slices.Compact(slices.Sorted(maps.Values(proxies))), nil
}

// listPortProxies maps the PID of each of a daemon's proxies to its port on the node.
func listPortProxies(daemonPID int) map[int]int {
	proxies := map[int]int{}
	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, process := range processes {
		pid, _ := strconv.Atoi(filepath.Base(process))
		if stat, _ := readProcessStat(pid); stat.parent != daemonPID {
			continue
		}
		command, _ := os.ReadFile(process + "/cmdline") // the process may have exited
		args := strings.Split(string(command), "\x00")  // the last is empty
		flag := slices.Index(args[:len(args)-1], "-host-port")
		if filepath.Base(args[0]) != "docker-proxy" || flag < 0 {
			continue
		}
		if port, err := strconv.Atoi(args[flag+1]); err == nil {
			proxies[pid] = port
		}
	}
	return proxies
}

// listPublishedPorts inspects every container, because Docker answers that only after a start or stop in progress. Its list omits the
// ports of a container that is starting.
func (e *Engine) listPublishedPorts(ctx context.Context) (map[int]bool, error) {
	all, err := engineread.List(ctx, e.cli.ContainerList, client.ContainerListOptions{All: true})
	if err != nil {
		return nil, fmt.Errorf("list containers: %w", err)
	}
	published := map[int]bool{}
	for _, item := range all.Items {
		found, err := e.cli.ContainerInspect(ctx, item.ID, client.ContainerInspectOptions{})
		err = wrapEngineError("inspect container", item.ID, err)
		if err != nil && !errors.Is(err, ErrNotFound) {
			return nil, err
		}
		if found.Container.NetworkSettings == nil {
			continue
		}
		for _, bindings := range found.Container.NetworkSettings.Ports {
			for _, binding := range bindings {
				port, _ := strconv.Atoi(binding.HostPort)
				published[port] = true
			}
		}
	}
	return published, nil
}
