package netfilter

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/network/firewall"
)

const ufwRules = `-P INPUT DROP
-N ufw-before-input
-N ufw-user-input
-N ufw-user-limit-accept
-A INPUT -j ufw-before-input
-A INPUT -j ufw-after-logging-input
-A INPUT -j ufw-reject-input
-A ufw-before-input -i lo -j ACCEPT
-A ufw-before-input -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A ufw-before-input -p icmp -m icmp --icmp-type 8 -j ACCEPT
-A ufw-before-input -p udp -m udp --sport 67 --dport 68 -j ACCEPT
-A ufw-before-input -j ufw-user-input
-A ufw-user-input -p tcp -m tcp --dport 22 -j ufw-user-limit-accept
-A ufw-user-input -p tcp -m multiport --dports 80,443,8000:8100 -m comment --comment "not \" --dport 7405" -j ACCEPT
-A ufw-user-input -p tcp -m tcp --dport 25 -j DROP
-A ufw-user-input -i docker0 -j ACCEPT
-A ufw-user-limit-accept -j ACCEPT
`

const oracleRules = `-P INPUT ACCEPT
-A INPUT -m state --state RELATED,ESTABLISHED -j ACCEPT
-A INPUT -p tcp -m state --state NEW -m tcp --dport 22 -j ACCEPT
-A INPUT -j REJECT --reject-with icmp-host-prohibited
-A INPUT -p tcp -m tcp --dport 443 -j ACCEPT
`

func TestRefusedPorts(t *testing.T) {
	all := []string{"22/tcp", "25/tcp", "443/tcp", "443/udp", "7405/tcp", "8050/tcp"}
	ports := []firewall.Port{}
	for i, number := range []int{22, 25, 443, 443, 7405, 8050} {
		ports = append(ports, firewall.Port{Protocol: all[i][len(all[i])-3:], Number: number})
	}
	for name, c := range map[string]struct{ rules, want string }{
		"ufw":               {ufwRules, "25/tcp 443/udp 7405/tcp"},
		"a trusted network": {ufwRules + "-A ufw-user-input -s 10.0.0.0/8 -j ACCEPT", ""},
		"Mesh's own rules":  {ufwRules + "-N MESH-1\n-A INPUT -j MESH-1\n-A MESH-1 -p tcp --dport 7405 -j ACCEPT", "25/tcp 443/udp 7405/tcp"},
		"a final rejection": {oracleRules, "25/tcp 443/tcp 443/udp 7405/tcp 8050/tcp"},
		"one banned host":   {"-P INPUT ACCEPT\n-A INPUT -s 192.0.2.1/32 -j DROP", ""},
	} {
		table := parseTable(c.rules)
		status := firewall.Status{Denies: table.denies(), Open: table.openPorts()}
		var refused []string
		for _, p := range ports {
			if status.Refuses(p) {
				refused = append(refused, p.String())
			}
		}
		if got := strings.Join(refused, " "); got != c.want {
			t.Errorf("%s: refused ports = %q, want %q", name, got, c.want)
		}
	}
}

func TestChainFollowsTheOperatorsRulesAndPrecedesTheDefault(t *testing.T) {
	const chain = Chain("MESH-1")
	database := []Destination{{Address: netip.MustParseAddr("10.0.0.5"), Protocol: "tcp", Number: 5432}}
	interfaces := []string{"eth0", "br-lan", "br-0123456789ab"}
	rules := chain.rules(interfaces, database)
	if want := "-A MESH-1 -i br-lan -j RETURN"; rules[0] != want || strings.Contains(rules[1], "RETURN") {
		t.Errorf("rules = %q, want only %q before the engines' bridges", rules, want)
	}
	if want := "-A MESH-1-PORTS -d 10.0.0.5/32 -p tcp -m tcp --dport 5432 -j ACCEPT"; rules[len(rules)-1] != want {
		t.Errorf("rules = %q, want them to end with %q", rules, want)
	}
	current := strings.Join(rules, "\n") + "\n"
	for name, c := range map[string]struct {
		table string
		want  []string
	}{
		"no firewall":        {"-P INPUT ACCEPT", nil},
		"only a policy":      {"-P INPUT DROP\n-A INPUT -i lo -j ACCEPT\n" + current, []string{"-I INPUT 2 -j MESH-1"}},
		"ufw":                {ufwRules + current, []string{"-I INPUT 2 -j MESH-1"}},
		"a final rejection":  {oracleRules + current, []string{"-I INPUT 3 -j MESH-1"}},
		"behind a rejection": {oracleRules + "-A INPUT -j MESH-1\n" + current, []string{"-D INPUT -j MESH-1", "-I INPUT 3 -j MESH-1"}},
		"an appended rule":   {"-P INPUT DROP\n-A INPUT -j MESH-1\n-A INPUT -i docker0 -j DROP\n" + current, []string{"-D INPUT -j MESH-1", "-I INPUT 2 -j MESH-1"}},
		"up to date":         {"-P INPUT DROP\n-A INPUT -j MESH-1\n" + current, nil},
		"flushed in a reload": {
			"-P INPUT ACCEPT\n-A INPUT -j MESH-1", append([]string{":MESH-1 - [0:0]", ":MESH-1-PORTS - [0:0]"}, rules...),
		},
	} {
		if got := chain.plan(parseTable(c.table), rules); !slices.Equal(got, c.want) {
			t.Errorf("%s: commands = %q, want %q", name, got, c.want)
		}
	}
}

func FuzzParseTable(f *testing.F) {
	f.Add(ufwRules)
	f.Add(oracleRules)
	f.Add("-N a\n-A INPUT -j a\n-A a -j a\n-A a ! --dport")
	f.Fuzz(func(t *testing.T, text string) {
		table := parseTable(text)
		for _, r := range table.openPorts() {
			if r.First < 0 || r.Last > 65535 {
				t.Errorf("open range %+v is not one of ports", r)
			}
		}
		for _, command := range Chain("MESH-1").plan(table, Chain("MESH-1").rules(nil, nil)) {
			if !strings.Contains(command, "MESH-1") {
				t.Errorf("command %q changes another program's rules", command)
			}
		}
	})
}
