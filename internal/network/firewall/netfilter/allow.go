package netfilter

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/network/firewall"
)

const chainPrefix = "MESH-"

// bridgePatterns match the engines' bridges, including those of networks that do not exist yet.
var bridgePatterns = []string{"docker0", "br-+", "podman+", "cni-podman+"}

// isForeignBridge reports whether br-+ matches an interface that may lead to other machines, such as br-lan.
func isForeignBridge(name string) bool {
	return strings.HasPrefix(name, "br-") && !firewall.BridgeName.MatchString(name)
}

func interfaceNames() (names []string, err error) {
	interfaces, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	for _, each := range interfaces {
		names = append(names, each.Name)
	}
	return names, nil
}

// Destination is a port of this machine that its containers need.
type Destination struct {
	Address netip.Addr // the zero value means every address
	firewall.Port
}

// Chain is a set of rules that accept the connections of containers or nodes to this machine.
type Chain string

// ChainOf returns the chain of an owner, such as a host's state directory. Owners do not affect each other.
func ChainOf(owner string) Chain {
	sum := sha256.Sum256([]byte(owner))
	return Chain(fmt.Sprintf("%s%X", chainPrefix, sum[:4]))
}

func (c Chain) ports() string { return string(c) + "-PORTS" }

func (c Chain) isJump(r rule) bool { return r.target() == string(c) }

// Allow makes the chain accept exactly the given destinations. It changes nothing until iptables denies by default. The chain
// then stays, because a firewall accepts everything for a moment while it reloads.
func (c Chain) Allow(ctx context.Context, destinations []Destination) error {
	t, err := readTable(ctx)
	if err != nil {
		return nil //nolint:nilerr // without iptables or root there is nothing to adapt, and a probe reports a blocked path
	}
	names, err := interfaceNames()
	if err != nil {
		return err
	}
	return restore(ctx, c.plan(t, c.rules(names, destinations)))
}

// AllowFrom is like [Chain.Allow], for connections from the IPv4 networks among sources.
func (c Chain) AllowFrom(ctx context.Context, sources []netip.Prefix, destinations []Destination) error {
	t, err := readTable(ctx)
	if err != nil {
		return nil //nolint:nilerr // without iptables or root there is nothing to adapt
	}
	var rules []string
	for _, source := range sources {
		if source.Addr().Is4() {
			rules = append(rules, strings.Replace(fmt.Sprintf("-A %s -s %s -j %s", c, source, c.ports()), " -s 0.0.0.0/0", "", 1)) // as iptables prints it
		}
	}
	destinations = slices.DeleteFunc(slices.Clone(destinations), func(d Destination) bool { return d.Address.Is6() })
	return restore(ctx, c.plan(t, append(rules, c.accepts(destinations)...)))
}

// plan returns the iptables-restore commands that bring the table up to date, if any.
func (c Chain) plan(t table, wanted []string) []string {
	input := t.chains["INPUT"]
	jump := slices.IndexFunc(input, c.isJump)
	if jump < 0 && !t.denies() {
		return nil
	}
	var commands, current []string
	for _, r := range slices.Concat(t.chains[string(c)], t.chains[c.ports()]) {
		current = append(current, r.line)
	}
	if !slices.Equal(current, wanted) {
		commands = append([]string{":" + string(c) + " - [0:0]", ":" + c.ports() + " - [0:0]"}, wanted...)
	}
	position := slices.IndexFunc(input, rule.startsDefault)
	switch {
	case jump >= 0 && position >= 0 && position < jump:
		commands = append(commands, "-D INPUT -j "+string(c))
	case jump >= 0 && position < 0 && slices.ContainsFunc(input[jump:], func(r rule) bool { return !strings.HasPrefix(r.target(), chainPrefix) }):
		commands, position = append(commands, "-D INPUT -j "+string(c)), len(input)-1 // the operator has appended rules
	case jump >= 0:
		return commands
	case position < 0:
		position = len(input)
	}
	return append(commands, fmt.Sprintf("-I INPUT %d -j %s", position+1, c))
}

// rules returns the chain's rules as iptables -S prints them.
func (c Chain) rules(interfaces []string, destinations []Destination) (rules []string) {
	for _, name := range slices.Sorted(slices.Values(interfaces)) {
		if isForeignBridge(name) {
			rules = append(rules, fmt.Sprintf("-A %s -i %s -j RETURN", c, name))
		}
	}
	for _, pattern := range bridgePatterns {
		rules = append(rules, fmt.Sprintf("-A %s -i %s -j %s", c, pattern, c.ports()))
	}
	return append(rules, c.accepts(destinations)...)
}

func (c Chain) accepts(destinations []Destination) (accepts []string) {
	for _, d := range destinations {
		match := ""
		if d.Address.Is4() && !d.Address.IsUnspecified() {
			match = "-d " + d.Address.String() + "/32 "
		}
		accepts = append(accepts, fmt.Sprintf("-A %s %s-p %s -m %[3]s --dport %d -j ACCEPT", c.ports(), match, d.Protocol, d.Number))
	}
	slices.Sort(accepts)
	return slices.Compact(accepts)
}

// Remove deletes the chain, if it exists.
func (c Chain) Remove(ctx context.Context) error {
	t, err := readWholeTable(ctx)
	if _, exists := t.chains[string(c)]; err != nil || !exists {
		return nil //nolint:nilerr // without iptables or root, Allow has created nothing
	}
	var commands []string
	for _, r := range t.chains["INPUT"] {
		if c.isJump(r) {
			commands = append(commands, "-D INPUT -j "+string(c))
		}
	}
	return restore(ctx, append(commands, "-F "+string(c), "-F "+c.ports(), "-X "+string(c), "-X "+c.ports()))
}

// restore applies commands atomically.
func restore(ctx context.Context, commands []string) error {
	if len(commands) == 0 {
		return nil
	}
	if _, err := run(ctx, "*filter\n"+strings.Join(commands, "\n")+"\nCOMMIT\n", "iptables-restore", "--noflush"); err != nil {
		return fmt.Errorf("update the firewall's rules: %w", err)
	}
	return nil
}
