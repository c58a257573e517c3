package testenv

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/mesh-control/mesh/internal/install/foundation"
)

// Overlay2Store is the image store that Docker used by default before version 29.
const Overlay2Store = "overlay2"

// recentDockerRoot is where scripts/deps unpacks Docker and containerd from Debian testing.
const recentDockerRoot = "/var/cache/mesh-lab/docker-testing"

// storeSettings has the daemon.json for each image store. With the driver's name, dockerd fails instead of choosing another.
var storeSettings = map[string]string{
	ContainerdStore: `{"features": {"containerd-snapshotter": true}, "storage-driver": "overlayfs"}`,
	Overlay2Store:   `{"features": {"containerd-snapshotter": false}, "storage-driver": "overlay2"}`,
}

// recentDockerScript hides the machine's containerd, which dockerd would use instead of starting its own. The shell remains PID 1 to
// reap orphaned processes.
const recentDockerScript = `ip link set lo up
for dir in /run/containerd /run/docker; do mkdir -p $dir && mount -t tmpfs tmpfs $dir || exit; done
"$@" &
wait $!`

// RecentDocker returns the address of a dockerd from Debian testing with an image store, which is started for this test binary. Like
// [Podman], it runs in its own network, mount and PID namespaces.
func RecentDocker(t testing.TB, store string) string {
	t.Helper()
	RequirePrivileges(t)
	engine, _ := servers.recentDockers.LoadOrStore(store, &lazy[string]{})
	return engine.(*lazy[string]).getOrStart(t, func(ctx context.Context) (string, error) { return startRecentDocker(ctx, store) })
}

func startRecentDocker(ctx context.Context, store string) (string, error) {
	dockerd := filepath.Join(recentDockerRoot, "usr/sbin/dockerd")
	if _, err := os.Stat(dockerd); err != nil {
		return "", fmt.Errorf("find a recent Docker: %w; unpack one with: scripts/deps containerd", err)
	}
	dir, err := servers.tempDir("docker")
	if err != nil {
		return "", err
	}
	settings := filepath.Join(dir, "daemon.json")
	if err := os.WriteFile(settings, []byte(storeSettings[store]), 0o600); err != nil {
		return "", err
	}
	address := "unix://" + filepath.Join(dir, "s.sock")
	searchPath := fmt.Sprintf("PATH=%[1]s/usr/sbin:%[1]s/usr/bin:%s", recentDockerRoot, os.Getenv("PATH"))
	server, err := servers.startProcess(foundation.Command{
		Exec: "unshare", Dir: dir, Env: append(os.Environ(), searchPath),
		Args: append([]string{
			"--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "/bin/sh", "-c", recentDockerScript, "sh",
			dockerd, "--config-file=" + settings,
		}, dockerDaemonArgs(dir, address)...),
	}, syscall.SIGKILL)
	if err != nil {
		return "", err
	}
	servers.isolatedEngines.Store(address, server.cmd.Process.Pid)
	return address, server.waitReady(ctx, func(ctx context.Context) error { return waitForEngine(ctx, address) })
}
