//go:build packages

package release

import (
	"context"
	"os/exec"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/lab/labtest"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

var setupLab labtest.Shared

const sudoPassword = "it's $ecret"

// publicServers is three blank servers with Debian's sshd and a default-deny ufw, a workstation with only the CLI, and a
// machine with the release's files, DNS and Pebble. The lab has no internet access.
type publicServers struct{ server, node, thirdNode, workstation, internet machine }

func setupMachines(t *testing.T) publicServers {
	t.Helper()
	setupLab.Require(t, commandTimeout, func(ctx context.Context) error { return startLab(ctx, &setupLab, "setup", 4) })
	find := func(name string) machine { return findMachine(t, setupLab.Lab, name) }
	return publicServers{find("m1"), find("m2"), find("m4"), find("m3"), find("git")}
}

func (p publicServers) prepare(t *testing.T, servers ...machine) {
	key := p.workstation.shell(`rm -rf /root/.ssh /root/.config/mesh /usr/local/bin/mesh-*
mkdir -m 700 /root/.ssh; ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519; cat /root/.ssh/id_ed25519.pub`)
	for _, m := range servers {
		must(t, m.EnableUFW(t.Context()))
		m.installDebianPackages("openssh-server", "sudo")
		m.shell(`umount /usr/src/mesh; rm /usr/local/bin/mesh /usr/local/bin/mesh-*
useradd --create-home --home-dir /srv/ada --groups sudo ada; echo "ada:$2" | chpasswd
for home in /root /srv/ada; do mkdir -p $home/.ssh; echo "$1" >$home/.ssh/authorized_keys; done`, key, sudoPassword)
		m.startSSHD()
		p.workstation.shell(`echo "$1 $2" >>/root/.ssh/known_hosts`, m.Address, m.shell("cat /etc/ssh/ssh_host_ed25519_key.pub"))
	}
	const copyRelease = `mkdir -p "$1"; cd "$0"; cp *.deb install.sh SHA256SUMS "$1"`
	must(t, run(exec.CommandContext(t.Context(), "sh", "-ec", copyRelease, p.internet.Path("/srv/www/release"), p.workstation.Path("/srv/dist"))))
	p.startPebble()
}

// startPebble starts a CA that the workstation trusts, and a name server that resolves every name to the server.
func (p publicServers) startPebble() {
	p.internet.installDebianPackages("pebble")
	p.internet.shell(`cd /srv/www
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=pebble -addext "subjectAltName=IP:$1" -keyout /srv/pebble.key -out pebble.pem
echo '{"pebble": {"listenAddress": ":14000", "managementListenAddress": ":15000", "httpPort": 80, "tlsPort": 443,
  "certificate": "pebble.pem", "privateKey": "/srv/pebble.key"}}' >/srv/pebble.json
setsid pebble-challtestsrv -dns01 "$1:53" -defaultIPv4 "$2" -defaultIPv6 '' -http01 '' -https01 '' -tlsalpn01 '' >/srv/dns.log 2>&1 &
PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 setsid pebble -config /srv/pebble.json -dnsserver "$1:53" >/srv/pebble.log 2>&1 &`,
		p.internet.Address, p.server.Address)
	p.workstation.shell(`echo "nameserver $1" >/etc/resolv.conf; curl -fsS -o /srv/pebble.pem http://git:8000/pebble.pem
curl -fsS --retry 60 --retry-delay 1 --retry-connrefused --cacert /srv/pebble.pem "https://$1:15000/roots/0" >>/etc/ssl/certs/ca-certificates.crt`,
		p.internet.Address)
}

// tutorial returns a page's command blocks, with the lab's addresses and the workstation's copy of the release.
func (p publicServers) tutorial(page string) []string {
	blocks, err := testenv.CodeBlocks("../../docs/getting-started/" + page)
	must(p.workstation.t, err)
	pairs := []string{
		"https://git.example.org/team", "http://" + p.internet.Address, "example.org", "example.test", "--release dist", "--release /srv/dist",
	}
	for address, m := range map[string]machine{"203.0.113.5": p.server, "203.0.113.6": p.node, "203.0.113.7": p.thirdNode} {
		if m.Machine != nil { // some labs have only the first server
			pairs = append(pairs, address, m.Address)
		}
	}
	toLab := strings.NewReplacer(pairs...)
	for i, block := range blocks {
		blocks[i] = toLab.Replace(block)
	}
	return blocks
}

// setupCommand is the first tutorial's first command, with Pebble in place of Let's Encrypt.
func (p publicServers) setupCommand() string { return p.withPebble(p.tutorial("tutorial.md")[0]) }

func (p publicServers) withPebble(setup string) string {
	return strings.TrimSpace(setup) + " --acme-directory https://" + p.internet.Address + ":14000/dir --acme-directory-ca /srv/pebble.pem"
}

// asUser prefixes a script of the workstation's user, who has no MESH_CONTEXT.
const asUser = "unset MESH_CONTEXT; mkdir -p /srv/shop; cd /srv/shop\n"

// user runs a script on the workstation, and checks that its output contains each text.
func (p publicServers) user(script string, want ...string) string {
	t := p.workstation.t
	t.Helper()
	out := p.workstation.shell(asUser + script)
	t.Logf("$ %s\n%s", script, out)
	for _, text := range want {
		if !strings.Contains(out, text) {
			t.Errorf("the output lacks %q", text)
		}
	}
	return out
}

// inTerminal returns a script that runs a command in a terminal, and types the answers.
func inTerminal(command string, answers ...string) string {
	return "script -qec '" + command + "' /dev/null <<'END'\n" + strings.Join(answers, "\n") + "\nEND"
}

// installDebianPackages has the real machine download them.
func (m machine) installDebianPackages(names ...string) {
	m.t.Helper()
	const download = `mkdir -p "$0/partial"
apt-get install -qq --download-only --no-install-recommends -o Debug::NoLocking=1 -o APT::Sandbox::User=root -o Dir::Cache::archives="$0" "$@"`
	must(m.t, run(exec.CommandContext(m.t.Context(), "sh", append([]string{"-ec", download, m.Path("/srv/debs")}, names...)...)))
	m.shell(`DEBIAN_FRONTEND=noninteractive find /srv/debs -name '*.deb' -exec dpkg --install {} +; rm -r /srv/debs`)
}

// startSSHD starts the SSH server, which a lab machine does not do at boot.
func (m machine) startSSHD() {
	m.t.Helper()
	m.shell(`mkdir -p /run/sshd; [ -e /run/sshd.pid ] || /usr/sbin/sshd -E /var/log/sshd.log; until [ -e /run/sshd.pid ]; do sleep 0.1; done`)
}
