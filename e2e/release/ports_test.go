//go:build packages

package release

import (
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// internalPorts are those of the registry, PostgreSQL, the broker and the git server.
const internalPorts = "5000 5432 5671 7404"

// defineProbe defines the shell function `probe SECONDS ADDRESS PORT...`, which prints the ports that accept a connection.
const defineProbe = `probe() (
  limit=$1 address=$2; shift 2
  for port; do if timeout $limit bash -c ": <>/dev/tcp/$address/$port" 2>/dev/null; then echo $port; fi & done; wait
)
`

// awaitOpenPorts waits until the machine reaches SSH at an address, and of the internal ports exactly the given ones.
func (m machine) awaitOpenPorts(address, ports string) {
	m.t.Helper()
	got, want := "", strings.TrimSpace("22 "+ports)
	testenv.Eventually(m.t, 3*time.Minute, m.Name+" reaches only the ports "+want+" of "+address, func() bool {
		got = m.shell(defineProbe+`probe 2 $1 22 $2 | sort -n | xargs`, address, internalPorts)
		return got == want
	}, func() string { return got })
}

// staysLockedOut fails if the machine reaches an internal port while f runs. It starts new attempts twice a second.
func (m machine) staysLockedOut(address string, f func()) {
	m.t.Helper()
	log := m.shell("mktemp")
	m.shell(defineProbe+`(while [ -e $3 ]; do probe 1 $1 22 $2 & sleep 0.5; done) >>$3 2>/dev/null &`, address, internalPorts, log)
	defer func() {
		if reached := m.shell("sort -u $1 | xargs; rm $1", log); reached != "22" {
			m.t.Errorf("%s, which is not a node, reached the ports %q, want only SSH", m.Name, reached)
		}
	}()
	f()
	m.awaitOpenPorts(address, "")
}

// awaitSuccess repeats a script until it succeeds.
func (m machine) awaitSuccess(script string, args ...string) {
	m.t.Helper()
	var out []byte
	testenv.Eventually(m.t, 4*time.Minute, script, func() bool {
		var err error
		out, err = m.Command(m.t.Context(), "sh", append([]string{"-ec", script, "sh"}, args...)...).CombinedOutput()
		return err == nil
	}, func() string { return string(out) })
}

// checkClosedPorts needs n1 on server, which has sshd and ufw, and n2 on node. It ends by forgetting n2.
func checkClosedPorts(t *testing.T, server, node, stranger machine) {
	address := server.Address
	step := func(name string, f func()) {
		t.Run(name, func(t *testing.T) {
			server.t, node.t, stranger.t = t, t, t
			f()
		})
	}
	awaitMesh := func() {
		node.awaitOpenPorts(address, internalPorts)
		server.awaitSuccess("timeout 20 mesh node prune n1; timeout 20 mesh node prune n2") // a command needs the broker and the host
	}
	for _, event := range []struct {
		name string
		run  func()
	}{
		{"new mesh", func() { server.t.Log(server.shell("mesh network access")) }},
		{"ufw reload", func() { server.shell("ufw reload") }},
		{"Docker restart", func() {
			server.shell(`pid=$(cat /run/docker.pid); kill $pid; while [ -e /proc/$pid ]; do sleep 0.1; done`)
		}},
		{"boot", func() {
			must(server.t, server.Kill())
			must(server.t, server.Start(server.t.Context()))
			server.startSSHD()
		}},
	} {
		step(event.name, func() { stranger.staysLockedOut(address, func() { event.run(); awaitMesh() }) })
	}
	step("listed address", func() {
		server.shell("mesh network allow $1", stranger.Address)
		stranger.awaitOpenPorts(address, internalPorts)
		server.shell("mesh network disallow $1", stranger.Address)
		stranger.staysLockedOut(address, func() {})
	})
	step("root opens the ports, and the controller closes them again", func() {
		server.shell("/srv/mesh/programs/mesh-host firewall --root /srv/mesh/node --open")
		server.awaitSuccess("cd /srv/mesh/node/state; ls admission.json firewall.json")
		stranger.staysLockedOut(address, awaitMesh)
	})
	step("new address", func() {
		moved := node.Address[:strings.LastIndex(node.Address, ".")] + ".200"
		node.shell(`route=$(ip route show default); ip -4 address flush dev eth0; ip address add $1/24 dev eth0; ip route add $route`, moved)
		awaitMesh()
		server.awaitSuccess(`mesh network access | grep -F " $1 " | grep -vF " $2 "`, moved, node.Address)
	})
	step("open without ufw, then closed by doctor's command", func() {
		server.shell("ufw disable; mesh network open")
		stranger.awaitOpenPorts(address, internalPorts)
		server.t.Log(server.shell("mesh doctor 2>&1 | grep -B1 'mesh network close'; mesh network close"))
		stranger.staysLockedOut(address, awaitMesh)
	})
	step("IPv6", func() {
		const serverV6, addAddress = "fd00:6::1", "ip address add $1/64 dev eth0 nodad"
		server.shell(addAddress, serverV6)
		node.shell(addAddress, "fd00:6::2")
		stranger.shell(addAddress, "fd00:6::3")
		stranger.staysLockedOut(serverV6, func() {
			server.shell("mesh assign broker --node n1 --set address=; mesh push n1 --yes") // on all interfaces, as in the first release
			node.awaitOpenPorts(serverV6, "5671")
			awaitMesh()
		})
	})
	step("node forget", func() {
		server.shell("mesh node forget n2 --yes")
		node.awaitOpenPorts(address, "")
		node.staysLockedOut(address, func() { node.awaitSuccess(`mesh-host status | grep "the node was forgotten"`) })
	})
}
