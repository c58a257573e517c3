package netfilter

import (
	"bytes"
	"context"
	"net"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/mesh-control/mesh/internal/network/firewall"
)

// EngineRulesLost reports whether the engine has bridges, but neither it nor the operator has a rule that translates their
// addresses. It sends no packet, and returns false if it cannot read the rules.
func EngineRulesLost(ctx context.Context) bool {
	interfaces, err := ReadInterfaces()
	if err != nil {
		return false
	}
	bridges := slices.DeleteFunc(interfaces.Inner, netip.Addr.Is6)
	if len(bridges) == 0 {
		return false
	}
	text, err := run(ctx, "", "iptables", "-t", "nat", "-S")
	if err != nil {
		return false
	}
	for _, rules := range parseTable(text).chains {
		// Docker jumps to its chain even if it was configured not to masquerade.
		if slices.ContainsFunc(rules, func(r rule) bool { return r.target() == "DOCKER" || slices.ContainsFunc(bridges, r.translates) }) {
			return false
		}
	}
	return !mayTranslateNatively(bridges)
}

// WithLostEngineRules adds the loss to a result of [Read], which may be nil.
func WithLostEngineRules(status *firewall.Status) *firewall.Status {
	if status == nil {
		names, _ := interfaceNames() // without them, the remedy is Docker's
		status = &firewall.Status{Podman: hasOnlyPodman(names)}
	}
	status.EngineRulesLost = true
	return status
}

// translates reports whether the rule may replace a source address on the way to any machine.
func (r rule) translates(source netip.Addr) bool {
	isSourceNAT := r.target() == "MASQUERADE" || r.target() == "SNAT"
	network, _ := netip.ParsePrefix(r.options["-s"]) // invalid if the rule matches every source
	return isSourceNAT && r.options["-d"] == "" && r.options["--mark"] == "" && (!network.IsValid() || network.Contains(source))
}

// mayTranslateNatively searches the rules that iptables does not show.
func mayTranslateNatively(sources []netip.Addr) bool {
	conn, err := nftables.New()
	if err != nil {
		return true
	}
	chains, _ := conn.ListChains() // the kernel may lack nftables
	for _, c := range chains {
		if c.Table.Family != nftables.TableFamilyIPv4 && c.Table.Family != nftables.TableFamilyINet {
			continue
		}
		if c.Table.Name == "docker-bridges" || c.Table.Name == "netavark" { // the engines' own tables
			return true
		}
		hasNAT := func(other *nftables.Chain) bool {
			return other.Table.Name == c.Table.Name && other.Type == nftables.ChainTypeNAT
		}
		if !slices.ContainsFunc(chains, hasNAT) {
			continue
		}
		rules, err := conn.GetRules(c.Table, c)
		if err != nil {
			return true
		}
		for _, r := range rules {
			if slices.ContainsFunc(sources, func(source netip.Addr) bool { return nativeRuleTranslates(r, source) }) {
				return true
			}
		}
	}
	return false
}

// nativeRuleTranslates evaluates only "ip saddr NETWORK", as in the rule of a VPN. It assumes that other conditions match.
func nativeRuleTranslates(r *nftables.Rule, source netip.Addr) bool {
	const sourceOffset = 12 // in an IPv4 header
	var loaded net.IP       // the part of source that the next comparison reads
	for _, e := range r.Exprs {
		switch e := e.(type) {
		case *expr.Payload:
			loaded = nil
			if e.Base == expr.PayloadBaseNetworkHeader && e.Offset == sourceOffset && e.Len <= net.IPv4len {
				loaded = source.AsSlice()[:e.Len]
			}
		case *expr.Bitwise:
			loaded = loaded.Mask(e.Mask)
		case *expr.Cmp:
			if loaded != nil && e.Op == expr.CmpOpEq && !bytes.Equal(loaded, e.Data) {
				return false
			}
			loaded = nil
		case *expr.Masq:
			return true
		case *expr.NAT:
			return e.Type == expr.NATTypeSourceNAT
		default:
			loaded = nil
		}
	}
	return false
}
