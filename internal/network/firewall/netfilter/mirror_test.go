package netfilter

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/network/firewall"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// publishingNode forwards its ports 7001 to 7003 to port 80 of a container, as Docker does, by both IP versions and protocols.
type publishingNode struct {
	namespace
	visitor, office, peer, container namespace
	state                            string
	udp                              *net.UDPConn // the container's
}

func startPublishingNode(t *testing.T) publishingNode {
	n := publishingNode{namespace: namespace{testenv.StartUnconnectedNeighbour(t), t}, state: t.TempDir()}
	n.container = n.attach("docker0", "2")
	n.visitor = n.attach("eth0", "1")
	n.office = n.attach("eth1", "3")
	n.peer = n.attach("eth2", "4")
	for number, m := range map[string]namespace{"1": n.visitor, "2": n.container, "3": n.office, "4": n.peer} {
		m.shell("ip route add default via fd00:$1::1", number)
	}
	n.shell(`sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1
for p in tcp udp; do
  iptables -t nat -A PREROUTING -m addrtype --dst-type LOCAL -p $p --dport 7001:7003 -j DNAT --to 10.0.2.2:80
  ip6tables -t nat -A PREROUTING -m addrtype --dst-type LOCAL -p $p --dport 7001:7003 -j DNAT --to '[fd00:2::2]:80'
done`)
	n.container.listen(":80")
	n.container.call(func() (err error) {
		n.udp, err = net.ListenUDP("udp", &net.UDPAddr{Port: 80})
		return err
	})
	t.Cleanup(func() { n.udp.Close() })
	return n
}

func (n publishingNode) enforce(g firewall.Guard) {
	n.t.Helper()
	g.Admitted = []netip.Prefix{netip.MustParsePrefix("10.0.4.2/32"), netip.MustParsePrefix("fd00:4::/64")}
	n.call(func() error { return SaveGuard(n.state, g) })
	n.call(func() error { _, err := RestoreGuard(n.t.Context(), n.state); return err })
}

// wantPort checks a port by IPv4 and IPv6, with TCP and UDP.
func (n publishingNode) wantPort(from namespace, port string, want bool) {
	n.t.Helper()
	for _, address := range []string{"10.0.1.1", "fd00:1::1"} {
		server := net.JoinHostPort(address, port)
		from.wantReach(want, server)
		if got := n.receivesDatagram(from, server, want); got != want {
			n.t.Errorf("a datagram to %s arrives = %t, want %t", server, got, want)
		}
	}
}

func (n publishingNode) receivesDatagram(from namespace, server string, isExpected bool) bool {
	var conn net.Conn
	from.call(func() (err error) {
		conn, err = new(net.Dialer).DialContext(context.Background(), "udp", server)
		return err
	})
	defer conn.Close()
	_, _ = conn.Write([]byte("x")) // a loss is the result
	_ = n.udp.SetReadDeadline(time.Now().Add(map[bool]time.Duration{true: 30 * time.Second, false: 50 * time.Millisecond}[isExpected]))
	_, _, err := n.udp.ReadFrom(make([]byte, 1))
	return err == nil
}

func bothProtocols(ports ...uint16) (servers []firewall.Server) {
	for _, port := range ports {
		servers = append(servers, firewall.Server{Port: port}, firewall.Server{Port: port, UDP: true})
	}
	return servers
}

func TestWithoutFirewallOnlyInternalPortsClose(t *testing.T) {
	t.Parallel()
	n := startPublishingNode(t)
	n.wantPort(n.visitor, "7001", true)
	n.enforce(firewall.Guard{Servers: bothProtocols(7001), Public: bothProtocols(7002)})
	n.wantPort(n.visitor, "7002", true)
	n.wantPort(n.visitor, "7001", false)
	n.wantPort(n.peer, "7001", true)
	if rules := n.shell("iptables -t mangle -S"); strings.Contains(rules, chainPrefix) {
		t.Errorf("rules = %s, want no copy of an empty firewall", rules)
	}
}

func TestPublicPortsObeyTheFirewall(t *testing.T) {
	t.Parallel()
	// Each firewall opens 7001 and the container's own number to everyone, and 7002 to the office.
	const iptables = `for t in iptables ip6tables; do
  $t -N before; $t -N user; $t -A INPUT -j before; $t -A before -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
  $t -A before -j user; $t -A INPUT -m limit --limit 3/min -j LOG --log-prefix '[UFW BLOCK] '
  $t -A user -p tcp --dport 7001 -m recent --set
  for p in tcp udp; do $t -A user -p $p -m multiport --dports 80,7001 -m comment --comment 'for -j everyone' -j ACCEPT; done
done
ip6tables -A before -p ipv6-icmp -j ACCEPT
for p in tcp udp; do
  iptables -A user -s 10.0.3.0/24 -p $p --dport 7002 -j ACCEPT; ip6tables -A user -s fd00:3::/64 -p $p --dport 7002 -j ACCEPT
done
`
	const iptablesOpen = `for t in iptables ip6tables; do for p in tcp udp; do $t -A user -p $p --dport 7003 -j ACCEPT; done; done`
	for name, c := range map[string]struct{ rules, open7003 string }{
		"iptables with a policy":  {iptables + "iptables -P INPUT DROP; ip6tables -P INPUT DROP", iptablesOpen},
		"iptables with a refusal": {iptables + "iptables -A INPUT -j REJECT; ip6tables -A INPUT -j REJECT --reject-with adm-prohibited", iptablesOpen},
		"nftables": {`nft -f - <<'END'
table inet own {
  set open { type inet_service; elements = { 80, 7001 }; }
  chain office { th dport 7002 counter accept; }
  chain input {
    type filter hook input priority 10; policy drop;
    ct state established accept; meta l4proto ipv6-icmp accept; th dport @open accept
    ip saddr 10.0.3.0/24 jump office; ip6 saddr fd00:3::/64 jump office; iifname "eth1" reject
  }
  chain output { type filter hook output priority 0; }
}
END`, "nft add element inet own open { 7003 }"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := startPublishingNode(t)
			n.shell(c.rules)
			n.wantPort(n.visitor, "7003", true) // the engine bypasses the firewall
			const list = "nft --handle --stateless list ruleset"
			guard := firewall.Guard{Public: bothProtocols(7001, 7002, 7003)}
			n.enforce(guard)
			n.wantPort(n.visitor, "7001", true)
			n.wantPort(n.visitor, "7002", false)
			n.wantPort(n.visitor, "7003", false)
			n.wantPort(n.office, "7002", true)
			n.wantPort(n.office, "7003", false)
			n.wantPort(n.peer, "7003", true)

			before := n.shell(list)
			n.enforce(guard)
			if after := n.shell(list); after != before {
				t.Errorf("an unchanged firewall changed the rules from:\n%s\nto:\n%s", before, after)
			}
			n.shell(c.open7003)
			n.enforce(guard)
			n.wantPort(n.visitor, "7003", true)

			n.enforce(firewall.Guard{Public: []firewall.Server{{Address: netip.MustParseAddr("fd00:1::1"), Port: 7002}}})
			n.visitor.wantReach(false, "[fd00:1::1]:7002")
			n.visitor.wantReach(true, "10.0.1.1:7002")

			n.call(func() error { return RemoveGuard(t.Context(), n.state) })
			if rules := n.shell(list); strings.Contains(strings.ToUpper(rules), chainPrefix) {
				t.Errorf("rules after the removal = %s, want none of Mesh", rules)
			}
		})
	}
}
