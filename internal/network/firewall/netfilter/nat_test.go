package netfilter

import (
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestEngineRulesLostAgreesWithAContainersConnection(t *testing.T) {
	const (
		masquerade = "iptables -t nat -A POSTROUTING -j MASQUERADE "
		docker     = masquerade + "-s 10.0.2.0/24 ! -o docker0; "
		reload     = docker + "nft flush ruleset; "
		native     = reload + "nft add table inet own; nft 'add chain inet own out { type nat hook postrouting priority 100; }'; nft add rule inet own out "
	)
	for name, c := range map[string]struct {
		rules string
		lost  bool
	}{
		"Docker's rules":          {docker, false},
		"a reload of nftables":    {reload, true},
		"a flush with iptables":   {docker + "iptables -t nat -N DOCKER; iptables -t nat -F", true},
		"a restart of Docker":     {reload + docker, false},
		"a VPN's rule":            {reload + masquerade + "-s 10.8.0.0/24", true},
		"a rule for marks":        {reload + masquerade + "-m mark --mark 4", true},
		"a VPN's native rule":     {native + "ip saddr 10.8.0.0/24 masquerade", true},
		"a native rule for all":   {native + "oifname eth0 masquerade", false},
		"a native rule with SNAT": {native + "ip saddr 10.0.0.0/22 snat to 10.0.1.1", false},
	} {
		t.Run(name, func(t *testing.T) {
			server := namespace{testenv.StartUnconnectedNeighbour(t), t}
			other := server.attach("eth0", "1")
			container := server.attach("docker0", "2")
			other.shell("ip route del default") // like the internet, it has no route to containers
			other.listen(":443")
			server.shell("sysctl -qw net.ipv4.ip_forward=1; " + c.rules)
			container.wantReach(!c.lost, "10.0.1.2:443")
			server.call(func() error {
				if lost := EngineRulesLost(t.Context()); lost != c.lost {
					t.Errorf("lost = %t, want %t", lost, c.lost)
				}
				return nil
			})
		})
	}
}
