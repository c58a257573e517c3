package firewall

import (
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// InventoryKey is the key of a [Status] in a report's inventory. It is absent on a node that filters no input, unless
// the engine's rules are lost.
const InventoryKey = "firewall"

// Values of [Status.Tool].
const (
	IPTables  = "iptables"
	UFW       = "ufw"
	NFTables  = "nftables"
	Firewalld = "firewalld"
)

// Status describes the firewall of one machine.
type Status struct {
	Tool  string `json:"tool"`            // the program that manages it
	Chain string `json:"chain,omitempty"` // for NFTables: family, table and chain
	// Denies is set if iptables refuses new connections by default. Open then lists the ports that some rule may accept.
	Denies bool    `json:"denies,omitempty"`
	Open   []Range `json:"open,omitempty"`
	// ForNodes lists the TCP ports that the host has opened to the admitted machines.
	ForNodes []int `json:"forNodes,omitempty"`
	// Blocked lists the address:port of the node's servers that the node reaches and its containers do not.
	Blocked []string `json:"blocked,omitempty"`
	Podman  bool     `json:"podman,omitempty"` // the machine has a bridge of Podman and none of Docker
	// Bridges lists the engines' bridges if the pattern br-+ would also match one that leads to other machines.
	Bridges []string `json:"bridges,omitempty"`
	// EngineRulesLost is set if the engine's NAT rules are gone, so that containers cannot reach other machines.
	EngineRulesLost bool `json:"engineRulesLost,omitempty"`
}

// RestoreEngineRules returns the command that makes the engine write its rules again.
func (s Status) RestoreEngineRules() string {
	if s.Podman {
		return "podman network reload --all"
	}
	return "systemctl restart docker"
}

// Port is a TCP or UDP port.
type Port struct {
	Protocol string // "tcp" or "udp"
	Number   int
}

func (p Port) String() string { return strconv.Itoa(p.Number) + "/" + p.Protocol }

// Range is a range of ports.
type Range struct {
	Protocol string `json:"protocol,omitempty"` // empty for all protocols
	First    int    `json:"first"`
	Last     int    `json:"last"`
}

// Refuses reports whether the firewall certainly refuses other machines' connections to a port.
func (s Status) Refuses(p Port) bool {
	return s.Denies && !slices.ContainsFunc(s.Open, func(r Range) bool {
		return (r.Protocol == "" || r.Protocol == p.Protocol) && r.First <= p.Number && p.Number <= r.Last
	})
}

// AllowPorts returns the command that opens ports to other machines.
func (s Status) AllowPorts(ports ...Port) string {
	var commands []string
	for _, p := range ports {
		switch s.Tool {
		case UFW:
			commands = append(commands, "ufw allow "+p.String())
		case Firewalld:
			commands = append(commands, "firewall-cmd --permanent --add-port="+p.String())
		case NFTables:
			commands = append(commands, fmt.Sprintf("nft insert rule %s %s dport %d accept", s.safeChain(), p.Protocol, p.Number))
		default:
			commands = append(commands, fmt.Sprintf("iptables -I INPUT -p %s --dport %d -j ACCEPT", p.Protocol, p.Number))
		}
	}
	return s.join(commands)
}

// providerPorts are those of postgres, mesh-mysql and mesh-redis.
var providerPorts = []uint16{5432, 3406, 6479}

// PlannedServers returns the servers at a node's address that its containers may need: the further ports, then the providers'.
func PlannedServers(address netip.Addr, further ...uint16) (servers []netip.AddrPort) {
	for _, port := range slices.Concat(further, providerPorts) {
		servers = append(servers, netip.AddrPortFrom(address, port))
	}
	return servers
}

// maxPortsPerRule is the limit of iptables' multiport match.
const maxPortsPerRule = 15

// AllowContainers returns the command that lets containers connect to TCP servers on their own machine. Port 53 includes UDP.
func (s Status) AllowContainers(servers ...netip.AddrPort) string {
	ports := map[netip.Addr][]string{}
	for _, server := range servers {
		ports[server.Addr()] = append(ports[server.Addr()], strconv.Itoa(int(server.Port())))
	}
	var commands []string
	for _, bridge := range s.bridges() {
		for _, address := range slices.SortedFunc(maps.Keys(ports), netip.Addr.Compare) {
			for some := range slices.Chunk(ports[address], maxPortsPerRule) {
				commands = append(commands, s.allowFromBridge(bridge, address, "tcp", strings.Join(some, ",")))
			}
			if slices.Contains(ports[address], "53") {
				commands = append(commands, s.allowFromBridge(bridge, address, "udp", "53"))
			}
		}
	}
	return s.join(slices.Compact(commands))
}

// BridgeName matches the names that the engines give their bridges.
var BridgeName = regexp.MustCompile(`^(docker0|br-[0-9a-f]{12}|(cni-)?podman\d+)$`)

func (s Status) bridges() []string {
	if exact := slices.DeleteFunc(slices.Clone(s.Bridges), func(name string) bool { return !BridgeName.MatchString(name) }); len(exact) > 0 {
		return exact
	}
	if s.Podman {
		return []string{"podman+"}
	}
	return []string{"docker0", "br-+"}
}

func (s Status) allowFromBridge(bridge string, address netip.Addr, protocol, ports string) string {
	switch s.Tool {
	case UFW:
		return fmt.Sprintf("ufw prepend allow in on %s to %s port %s proto %s", bridge, address, ports, protocol)
	case Firewalld: // its zones cannot select both an interface and a port, and Docker's own zone accepts everything too
		return "firewall-cmd --permanent --zone=trusted --add-interface=" + bridge
	case NFTables:
		return fmt.Sprintf(`nft 'insert rule %s iifname "%s" ip daddr %s %s dport { %s } accept'`,
			s.safeChain(), strings.Replace(bridge, "+", "*", 1), address, protocol, ports)
	}
	return fmt.Sprintf("iptables -I INPUT -i %s -d %s -p %s -m multiport --dports %s -j ACCEPT", bridge, address, protocol, ports)
}

// join adds a shell comment to commands whose effect ends at a reboot. It does not suggest saving all rules, which would
// include the engine's and Mesh's.
func (s Status) join(commands []string) string {
	line := strings.Join(commands, " && ")
	switch s.Tool {
	case UFW:
		return line
	case Firewalld:
		return line + " && firewall-cmd --reload"
	case NFTables:
		return line + " # lost at a reboot unless you also add the rules to /etc/nftables.conf"
	}
	return line + " # lost at a reboot unless you also add the rules to /etc/iptables/rules.v4"
}

var chainPattern = regexp.MustCompile(`^(ip|inet)( [\w.-]{1,64}){2}$`)

// safeChain does not trust the node's report, because an operator pastes the result into a shell.
func (s Status) safeChain() string {
	if chainPattern.MatchString(s.Chain) {
		return s.Chain
	}
	return "FAMILY TABLE CHAIN"
}
