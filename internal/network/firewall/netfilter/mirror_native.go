package netfilter

import (
	"context"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/google/nftables"

	"github.com/mesh-control/mesh/internal/network/firewall"
)

var familyNames = map[nftables.TableFamily]string{nftables.TableFamilyINet: "inet", nftables.TableFamilyIPv4: "ip", nftables.TableFamilyIPv6: "ip6"}

// enforceNative copies each table with an input chain that iptables does not manage, such as firewalld's. The copy is a whole
// table, because rules refer to their table's sets and chains.
func (m Mirror) enforceNative(ctx context.Context, g firewall.Guard) error {
	var conn nftables.Conn
	chains, _ := conn.ListChains() // the kernel may lack nftables
	var originals, stale []string  // as "FAMILY NAME"
	for _, c := range chains {
		switch table := familyNames[c.Table.Family] + " " + c.Table.Name; {
		case slices.Contains(originals, table), slices.Contains(stale, table):
		case strings.HasPrefix(c.Table.Name, strings.ToLower(string(m))):
			stale = append(stale, table)
		case len(g.Public) > 0 && isNativeInput(c):
			originals = append(originals, table)
		}
	}
	var script strings.Builder
	for _, original := range originals {
		family, name, _ := strings.Cut(original, " ")
		listing, err := execute(ctx, "", "nft", "--stateless", "list", "table", family, name)
		if err != nil {
			return err
		}
		body := copyNativeInput(listing, family, g)
		table := family + " " + strings.ToLower(m.name(original+body))
		if i := slices.Index(stale, table); i >= 0 {
			stale = slices.Delete(stale, i, i+1)
			continue
		}
		fmt.Fprintf(&script, "table %s {\n%s}\n", table, body)
	}
	for _, table := range stale {
		fmt.Fprintf(&script, "delete table %s\n", table)
	}
	if script.Len() == 0 {
		return nil
	}
	_, err := execute(ctx, script.String(), "nft", "--file", "-")
	return err
}

// isNativeInput reports whether a chain filters input, and iptables does not manage it.
func isNativeInput(c *nftables.Chain) bool {
	isInput := c.Hooknum != nil && *c.Hooknum == *nftables.ChainHookInput && c.Type == nftables.ChainTypeFilter
	return isInput && familyNames[c.Table.Family] != "" && (c.Table.Family == nftables.TableFamilyINet || c.Name != "INPUT")
}

var (
	// nativeObject matches a chain, set or other member in the listing of a table.
	nativeObject = regexp.MustCompile(`(?ms)^\t(\w+) ([^\n]+) \{\n.*?^\t\}\n`)
	nativeHook   = regexp.MustCompile(`(?m)^\t\ttype (\w+ hook \w+) .*policy (\w+);\n`)
)

// copyNativeInput returns the members of a table whose former input chains filter the guard's public ports, before they are forwarded.
func copyNativeInput(listing, family string, g firewall.Guard) string {
	var body strings.Builder
	for _, object := range nativeObject.FindAllStringSubmatch(listing, -1) {
		text, kind, name := object[0], object[1], object[2]
		switch hook := nativeHook.FindStringSubmatch(text); {
		case kind == "flowtable":
		case hook == nil:
			body.WriteString(text)
		case hook[1] == "filter hook input":
			body.WriteString(strings.Replace(text, hook[0], "", 1))
			body.WriteString(nativeEntry(name, hook[2], family, g))
		}
	}
	return body.String()
}

// nativeEntry returns the chains that send other machines' new connections through a former input chain, and then apply its policy.
func nativeEntry(chain, policy, family string, g firewall.Guard) string {
	var text strings.Builder
	add := func(format string, args ...any) { fmt.Fprintf(&text, format+"\n", args...) }
	add("chain mesh-policy-%s {\njump %[1]s\n%s\n}", chain, policy)
	add("chain mesh-admit-%s {", chain)
	for _, network := range g.Admitted {
		if header, exists := headerOf(network.Addr(), family); exists {
			add("%s saddr %s accept", header, network)
		}
	}
	for _, name := range g.ForeignBridges {
		add("iifname %q goto mesh-policy-%s", name, chain)
	}
	for _, pattern := range append([]string{"lo"}, bridgePatterns...) {
		add("iifname %q accept", strings.Replace(pattern, "+", "*", 1))
	}
	add("goto mesh-policy-%s\n}", chain)
	add("chain mesh-prerouting-%s {\ntype filter hook prerouting priority mangle;\nct state != new accept", chain)
	for _, s := range g.Public {
		switch header, exists := headerOf(s.Address, family); {
		case !s.Address.IsValid():
			add("%s dport %d fib daddr type local goto mesh-admit-%s", s.Protocol(), s.Port, chain)
		case exists:
			add("%s daddr %s %s dport %d goto mesh-admit-%s", header, s.Address, s.Protocol(), s.Port, chain)
		}
	}
	add("}")
	return text.String()
}

// headerOf returns nft's name for an address's IP version, and whether a table of the family sees such packets.
func headerOf(address netip.Addr, family string) (header string, exists bool) {
	header = "ip6"
	if address.Is4() {
		header = "ip"
	}
	return header, family == "inet" || family == header
}
