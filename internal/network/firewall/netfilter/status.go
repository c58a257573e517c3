package netfilter

import (
	"context"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/mesh-control/mesh/internal/network/firewall"
)

// Read describes the firewall. It returns nil if the machine filters no input, or if the rules cannot be read.
func Read(ctx context.Context) *firewall.Status {
	t, _ := readTable(ctx) // iptables may not be installed
	native, filters := readNativeChains()
	if !filters && !t.dropsByPolicy && len(t.chains["INPUT"]) == 0 {
		return nil
	}
	s := &firewall.Status{Tool: firewall.IPTables}
	switch {
	case native != nil && native.Table.Name == "firewalld":
		s.Tool = firewall.Firewalld
	case native != nil:
		s.Tool, s.Chain = firewall.NFTables, familyNames[native.Table.Family]+" "+native.Table.Name+" "+native.Name
	case len(t.chains["ufw-before-input"]) > 0:
		s.Tool = firewall.UFW
	}
	if s.Denies = native == nil && t.denies(); s.Denies {
		s.Open = t.openPorts()
	}
	names, _ := interfaceNames() // without them, the remedy uses patterns
	s.Podman = hasOnlyPodman(names)
	if slices.ContainsFunc(names, isForeignBridge) {
		s.Bridges = slices.DeleteFunc(names, func(name string) bool { return !firewall.BridgeName.MatchString(name) })
	}
	return s
}

func hasOnlyPodman(interfaces []string) bool {
	isPodmans := func(name string) bool {
		return firewall.BridgeName.MatchString(name) && strings.Contains(name, "podman")
	}
	return slices.ContainsFunc(interfaces, isPodmans) && !slices.Contains(interfaces, "docker0")
}

// readNativeChains reports whether there are IPv4 input chains that iptables does not manage, and returns the first that
// refuses packets by default.
func readNativeChains() (denying *nftables.Chain, found bool) {
	conn, err := nftables.New()
	if err != nil {
		return nil, false
	}
	chains, _ := conn.ListChains() // the kernel may lack nftables
	for _, c := range chains {
		if !isNativeInput(c) || c.Table.Family == nftables.TableFamilyIPv6 {
			continue
		}
		found = true
		if c.Policy != nil && *c.Policy == nftables.ChainPolicyDrop {
			return c, true
		}
		if rules, _ := conn.GetRules(c.Table, c); len(rules) > 0 && slices.ContainsFunc(rules[len(rules)-1].Exprs, isRefusal) {
			return c, true
		}
	}
	return nil, found
}

func isRefusal(e expr.Any) bool {
	verdict, isVerdict := e.(*expr.Verdict)
	_, isReject := e.(*expr.Reject)
	return isReject || (isVerdict && verdict.Kind == expr.VerdictDrop)
}
