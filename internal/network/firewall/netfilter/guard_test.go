package netfilter

import (
	"context"
	"net/netip"
	"os"
	"path"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/network/firewall"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// namespace is a simulated machine or container.
type namespace struct {
	*testenv.Neighbour
	t *testing.T
}

func (n namespace) file() string { return strings.TrimPrefix(n.CommandPrefix()[1], "--net=") }

func (n namespace) shell(script string, args ...string) string {
	n.t.Helper()
	out, err := n.Command(n.t.Context(), "sh", append([]string{"-ec", script, "sh"}, args...)...).CombinedOutput()
	if err != nil {
		n.t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

func (n namespace) call(f func() error) {
	n.t.Helper()
	file, err := os.Open(n.file())
	if err == nil {
		defer file.Close()
		err = onDisposableThread(func() error {
			if err := unix.Setns(int(file.Fd()), unix.CLONE_NEWNET); err != nil {
				return err
			}
			return f()
		})
	}
	if err != nil {
		n.t.Fatal(err)
	}
}

// attach returns a namespace at 10.0.NUMBER.2 and fd00:NUMBER::2, behind an interface of n.
func (n namespace) attach(link, number string) namespace {
	peer := namespace{testenv.StartUnconnectedNeighbour(n.t), n.t}
	n.shell(`ip link add $1 up type veth peer name eth0 netns $3; ip address add 10.0.$2.1/24 dev $1; ip address add fd00:$2::1/64 dev $1 nodad`,
		link, number, path.Base(peer.file()))
	peer.shell(`ip link set eth0 up; ip address add 10.0.$1.2/24 dev eth0; ip address add fd00:$1::2/64 dev eth0 nodad; ip route add default via 10.0.$1.1`, number)
	return peer
}

func (n namespace) listen(addresses ...string) {
	for _, address := range addresses {
		listener, err := n.Listen(n.t.Context(), address)
		if err != nil {
			n.t.Fatal(err)
		}
		n.t.Cleanup(func() { listener.Close() })
	}
}

func (n namespace) wantReach(want bool, servers ...string) {
	n.t.Helper()
	for _, server := range servers {
		ctx, cancel := context.WithTimeout(n.t.Context(), map[bool]time.Duration{true: 30 * time.Second, false: 50 * time.Millisecond}[want])
		conn, err := n.Dial(ctx, "tcp", server)
		cancel()
		if err == nil {
			conn.Close()
		}
		if (err == nil) != want {
			n.t.Errorf("connect to %s: error = %v, want success = %t", server, err, want)
		}
	}
}

func TestGuardAdmitsOnlyListedMachinesAndContainers(t *testing.T) {
	server := namespace{testenv.StartUnconnectedNeighbour(t), t}
	other, container, lan := server.attach("eth0", "1"), server.attach("docker0", "2"), server.attach("br-lan", "3")
	server.shell(`sysctl -qw net.ipv4.ip_forward=1; iptables -t nat -A PREROUTING -d 10.0.1.1 -p tcp --dport 5432 -j DNAT --to 10.0.2.2`)
	server.listen(":22", ":5671", "10.0.3.1:5432", "[fd00:1::1]:5000")
	container.listen(":5432")
	lan.listen(":5671")
	internal := []string{"10.0.1.1:5432", "10.0.2.2:5432", "10.0.1.1:5671", "[fd00:1::1]:5671", "[fd00:1::1]:5000"}
	other.wantReach(true, internal...)

	state := t.TempDir()
	guard := firewall.Guard{ForeignBridges: []string{"br-lan"}, Servers: []firewall.Server{
		{Address: netip.MustParseAddr("10.0.1.1"), Port: 5432}, {Port: 5671}, {Address: netip.MustParseAddr("fd00:1::1"), Port: 5000},
	}}
	admit := func(networks ...string) {
		for _, network := range networks {
			guard.Admitted = append(guard.Admitted, netip.MustParsePrefix(network))
		}
		server.call(func() error { return SaveGuard(state, guard) })
		server.call(func() error { _, err := RestoreGuard(t.Context(), state); return err })
	}
	admit("10.0.1.0/31", "10.0.1.3/32", "fd00:1::3/128", "255.255.255.255/32")
	other.wantReach(false, internal...)
	other.wantReach(true, "10.0.1.1:22", "[fd00:1::1]:22", "10.0.3.1:5432", "10.0.3.2:5671") // SSH, another program, and a routed machine
	lan.wantReach(false, "10.0.1.1:5671")
	container.wantReach(true, "10.0.1.1:5671")
	server.wantReach(true, "10.0.1.1:5671")

	before := server.shell("nft --handle --stateless list ruleset inet")
	admit()
	if after := server.shell("nft --handle --stateless list ruleset inet"); after != before {
		t.Errorf("an unchanged guard rewrote the rules from:\n%s\nto:\n%s", before, after)
	}
	server.shell("nft flush chain inet $1 prerouting", string(GuardTableOf(state)))
	admit()
	other.wantReach(false, internal[0])

	for i := range 10000 {
		guard.Admitted = append(guard.Admitted, firewall.Single(netip.AddrFrom4([4]byte{9, byte(i >> 8), byte(i), 1})))
	}
	admit("10.0.1.2/32", "fd00::/16")
	other.wantReach(true, internal...)
	lan.wantReach(false, "10.0.1.1:5671")
	server.call(func() error { return RemoveGuard(t.Context(), state) })
	server.call(func() error { _, err := RestoreGuard(t.Context(), state); return err })
	lan.wantReach(true, "10.0.1.1:5671")
}
