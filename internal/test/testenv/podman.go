package testenv

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/mesh-control/mesh/internal/install/foundation"
)

// EachEngine runs test as a parallel subtest for Docker and for Podman.
func EachEngine(t *testing.T, test func(t *testing.T, address string)) {
	t.Helper()
	t.Run("docker", func(t *testing.T) { t.Parallel(); test(t, Engine(t)) })
	t.Run("podman", func(t *testing.T) { t.Parallel(); test(t, Podman(t)) })
}

// Podman returns the address of a Podman service started for this test binary. It runs in its own network,
// mount and PID namespaces, so it cannot leak bridges, mounts or build processes. Its containers can reach
// only each other.
func Podman(t testing.TB) string {
	t.Helper()
	RequirePrivileges(t)
	return servers.podman.getOrStart(t, startPodman)
}

// podmanSettings isolates Podman from the machine's container storage. It also lowers the ulimits, because
// Podman's defaults are too high for a root user with restricted capabilities to set.
const podmanSettings = `[containers]
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
tmp_dir = "%[1]s/tmp"
volume_path = "%[1]s/volumes"
[network]
network_config_dir = "%[1]s/networks"
`

const podmanStorage = `[storage]
driver = "overlay"
graphroot = "%[1]s/data"
runroot = "%[1]s/run"
`

// podmanScript starts Podman in the Linux namespaces created for the tests. It adds a dummy network interface
// and mounts tmpfs over the system directories that Podman writes to. It replaces dpkg with /bin/true,
// because Podman's dpkg queries slow the tests down. The shell remains PID 1 to reap orphaned processes,
// which Podman does not do.
const podmanScript = `ip link set lo up; ip link add machine type bridge && ip link set machine up || exit
mkdir -p /run/mesh-host; exec 9</run/mesh-host # containers mount the hosts' files in it
for dir in /run /var/lib/cni; do [ ! -d $dir ] || mount -t tmpfs tmpfs $dir; done
mkdir /run/mesh-host; mount --no-canonicalize --bind /proc/self/fd/9 /run/mesh-host; exec 9<&-
for program in /usr/bin/dpkg /usr/bin/dpkg-query; do [ ! -e $program ] || mount --bind /bin/true $program; done
"$0" system service --time=0 "$1" &
wait $!`

func startPodman(ctx context.Context) (string, error) {
	podman, err := exec.LookPath("podman")
	if err != nil {
		return "", errors.New("find podman: it is not installed; install it with: apt install podman")
	}
	dir, err := servers.tempDir("podman")
	if err != nil {
		return "", err
	}
	env := append(os.Environ(), "TMPDIR="+filepath.Join(dir, "tmp"))
	for variable, text := range map[string]string{"CONTAINERS_CONF": podmanSettings, "CONTAINERS_STORAGE_CONF": podmanStorage} {
		file := filepath.Join(dir, variable)
		if err := os.WriteFile(file, fmt.Appendf(nil, text, dir), 0o600); err != nil {
			return "", err
		}
		env = append(env, variable+"="+file)
	}
	if err := os.Mkdir(filepath.Join(dir, "tmp"), 0o700); err != nil {
		return "", err
	}
	address := "unix://" + filepath.Join(dir, "s.sock")
	server, err := servers.startProcess(foundation.Command{
		Exec: "unshare", Dir: dir, Env: env,
		Args: []string{"--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "/bin/sh", "-c", podmanScript, podman, address},
	}, syscall.SIGKILL)
	if err != nil {
		return "", err
	}
	servers.isolatedEngines.Store(address, server.cmd.Process.Pid)
	return address, server.waitReady(ctx, func(ctx context.Context) error { return waitForEngine(ctx, address) })
}
