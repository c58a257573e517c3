//go:build platforms

package platforms

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
)

func TestMainJobOnDebian13(t *testing.T) {
	for _, store := range []struct {
		name, driver string
		containerd   bool
	}{{"containerd", "overlayfs", true}, {"overlay2", "overlay2", false}} {
		t.Run(store.name, func(t *testing.T) {
			m := startMachine(t, debian13(t))
			m.shell(fmt.Sprintf(`mkdir -p /etc/docker; echo '{"features": {"containerd-snapshotter": %t}}' >/etc/docker/daemon.json`, store.containerd))
			m.reboot()
			if driver := m.shell(`docker info --format '{{.Driver}}'`); driver != store.driver {
				t.Fatalf("storage driver = %s, want %s", driver, store.driver)
			}
			m.shell(`cat /etc/debian_version; dpkg-query -W docker.io containerd runc rabbitmq-server postgresql`)
			m.shareGoCache("n1")
			m.copyCheckout("/srv/checkout")

			m.shell("make -C /srv/checkout run")

			servers := m.shell("cat /srv/checkout/.mesh/postgres/data/PG_VERSION; ls /usr/lib/rabbitmq/lib")
			if !strings.HasPrefix(servers, "17\nrabbitmq_server-4.") {
				t.Errorf("servers = %q, want PostgreSQL 17 and RabbitMQ 4", servers)
			}
		})
	}
}

// copyCheckout gives the machine a writable repository with this checkout's files, committed or not.
func (m machine) copyCheckout(dir string) {
	m.t.Helper()
	const script = `mkdir -p "$0" && git ls-files -z --cached --others --exclude-standard | tar -c --null --ignore-failed-read -T - | tar -xC "$0"`
	cmd := exec.CommandContext(m.t.Context(), "sh", "-c", script, m.Path(dir))
	cmd.Dir = checkout
	run(m.t, cmd)
	m.shell("cd " + dir + "; git init -q --initial-branch=main; git add -A; git commit -qm 'Copy the checkout'")
}
