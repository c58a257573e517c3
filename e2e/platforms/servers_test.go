//go:build platforms

package platforms

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestFoundationOfContainersOnDebian13(t *testing.T) {
	m := startMachine(t, debian13(t))
	m.buildCarried()
	m.shell("/srv/carried/mesh-genesis install --dir /srv/mesh --foundation containers --address " + m.Address)
	data := m.shell("cd /srv/mesh/node/var/lib/mesh; cat postgres/data/PG_VERSION; ls -d broker/data/mnesia*")
	if !strings.HasPrefix(data, "17\nbroker/data/mnesia-4.") {
		t.Errorf("data = %q, want that of PostgreSQL 17 and RabbitMQ 4", data)
	}
}

// firstReleaseLauncher is the broker's start script as the first release of Mesh wrote it.
const firstReleaseLauncher = `#!/bin/sh
setpriv --pdeathsig TERM epmd -port "$ERL_EPMD_PORT" -address "$ERL_EPMD_ADDRESS" &
exec "$@"`

func TestInstallRepairsMeshAfterUpgradeFromDebian12(t *testing.T) {
	if release, _ := os.ReadFile("/etc/debian_version"); !strings.HasPrefix(string(release), "12.") {
		t.Skip("the lab machine starts with this machine's system, which must be Debian 12")
	}
	system := debian13(t)
	m := startMachine(t, "")
	if err := m.lab.InstallMesh(t.Context()); err != nil {
		t.Fatal(err)
	}
	m.shell("cat >/srv/mesh/broker/run <<'EOF'\n" + firstReleaseLauncher + "\nEOF\nrm /srv/mesh/broker/mnesia.series; mesh node label m1 before=upgrade")
	// apt keeps the old PostgreSQL, its libraries and its user when it upgrades the distribution.
	m.shell(`libraries=$(ldd /usr/lib/postgresql/15/bin/postgres | grep -oE '/lib/\S+/lib(icu|ldap|lber)\S+' | sed s,^,usr,)
tar -C / -chf /srv/kept.tar $libraries usr/{lib,share}/postgresql/15`)
	if err := m.lab.SetSystem(system); err != nil {
		t.Fatal(err)
	}
	m.reboot()
	run(t, exec.CommandContext(t.Context(), "cp", caBundle, m.Path(caBundle)))
	m.shell("chown -R postgres: /srv/mesh/postgres; tar -C / -xf /srv/kept.tar")
	m.waitFor("grep -rqs 'rabbitmq_server-3.10.*not found' /srv/mesh/node/state/logs")

	if err := m.lab.InstallMesh(t.Context()); err != nil {
		t.Fatal(err)
	}

	m.waitFor("mesh --timeout 1m restart catalogue --yes") // the command travels through the broker
	m.shell("mesh node ls -o json | grep upgrade")
	data := m.shell("cd /srv/mesh; cat postgres/data/PG_VERSION; ls -d broker/mnesia*/")
	if !strings.HasPrefix(data, "15\nbroker/mnesia-4.") || !strings.HasSuffix(data, "broker/mnesia/") {
		t.Errorf("data = %q, want that of PostgreSQL 15, RabbitMQ 4 and the old RabbitMQ", data)
	}
}
