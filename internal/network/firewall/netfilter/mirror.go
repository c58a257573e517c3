package netfilter

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/network/firewall"
)

// Mirror is a copy of the machine's input rules, which filters new connections to [firewall.Guard.Public] before the engine
// forwards them. The names of its chains and tables contain a digest of their rules, so a name shows whether they are current.
type Mirror string

// MirrorOf returns the mirror of an owner, such as a host's state directory.
func MirrorOf(owner string) Mirror { return Mirror(ChainOf(owner) + "-") }

// Enforce brings the copy up to date. There is none if the guard has no public ports, or the machine filters no input.
func (m Mirror) Enforce(ctx context.Context, g firewall.Guard) error {
	var failures []error
	for _, family := range []iptablesFamily{{"iptables", netip.Addr.Is4}, {"ip6tables", netip.Addr.Is6}} {
		failures = append(failures, m.enforceIPTables(ctx, family, g))
	}
	failures = append(failures, m.enforceNative(ctx, g))
	if err := errors.Join(failures...); err != nil {
		return fmt.Errorf("apply the firewall to the published ports: %w", err)
	}
	return nil
}

// name returns the name for a set of rules.
func (m Mirror) name(rules string) string {
	digest := sha256.Sum256([]byte(rules))
	return fmt.Sprintf("%s%X", m, digest[:4])
}

// iptablesFamily is the program for one IP version.
type iptablesFamily struct {
	program string
	has     func(netip.Addr) bool
}

// enforceIPTables keeps the copy in the table mangle, where ACCEPT passes a packet on to the engine's rules.
func (m Mirror) enforceIPTables(ctx context.Context, f iptablesFamily, g firewall.Guard) error {
	filter, err := run(ctx, "", f.program, "-S")
	if err != nil {
		return nil //nolint:nilerr // without the program, the IP version or root there are no rules to copy
	}
	input := parseTable(filter)
	_, rules := f.copyInput(input, g, string(m))
	entry := m.name(strings.Join(rules, "\n"))
	mangle, err := run(ctx, "", f.program, "-t", "mangle", "-S")
	if err != nil && len(rules) > 0 {
		return err
	}
	current := parseTable(mangle)
	if slices.ContainsFunc(current.chains["PREROUTING"], func(r rule) bool { return r.target() == entry }) {
		return nil
	}
	commands := m.removal(current)
	if len(rules) > 0 {
		chains, rules := f.copyInput(input, g, entry)
		for _, chain := range chains {
			commands = append(commands, "-N "+chain)
		}
		commands = append(commands, rules...)
		commands = append(commands, "-A PREROUTING -m conntrack --ctstate NEW -m addrtype --dst-type LOCAL -j "+entry)
	}
	if len(commands) == 0 {
		return nil
	}
	_, err = run(ctx, "*mangle\n"+strings.Join(commands, "\n")+"\nCOMMIT\n", f.program+"-restore", "--noflush")
	return err
}

// removal returns the commands that delete the mirror from the table mangle.
func (m Mirror) removal(mangle table) (commands []string) {
	for _, r := range mangle.chains["PREROUTING"] {
		if strings.HasPrefix(r.target(), string(m)) {
			commands = append(commands, "-D"+strings.TrimPrefix(r.line, "-A"))
		}
	}
	for _, command := range []string{"-F ", "-X "} {
		for _, chain := range slices.Sorted(maps.Keys(mangle.chains)) {
			if strings.HasPrefix(chain, string(m)) {
				commands = append(commands, command+chain)
			}
		}
	}
	return commands
}

// copyInput returns the chains and rules of a mirror that starts at the chain entry.
func (f iptablesFamily) copyInput(t table, g firewall.Guard, entry string) (chains, rules []string) {
	if !t.dropsByPolicy && len(t.chains["INPUT"]) == 0 {
		return nil, nil
	}
	admit, policy := entry+"-A", entry+"-P"
	add := func(format string, args ...any) { rules = append(rules, fmt.Sprintf(format, args...)) }
	for _, s := range g.Public {
		switch {
		case !s.Address.IsValid():
			add("-A %s -p %s --dport %d -g %s", entry, s.Protocol(), s.Port, admit)
		case f.has(s.Address):
			add("-A %s -d %s -p %s --dport %d -g %s", entry, s.Address, s.Protocol(), s.Port, admit)
		}
	}
	if len(rules) == 0 {
		return nil, nil
	}
	for _, network := range g.Admitted {
		if f.has(network.Addr()) {
			add("-A %s -s %s -j RETURN", admit, network)
		}
	}
	for _, name := range g.ForeignBridges {
		add("-A %s -i %s -g %s", admit, name, policy)
	}
	for _, pattern := range append([]string{"lo"}, bridgePatterns...) {
		add("-A %s -i %s -j RETURN", admit, pattern)
	}
	add("-A %s -g %s", admit, policy)

	chains = []string{entry, admit, policy}
	copies := map[string]string{}
	originals := t.reachableFromInput()
	for i, original := range originals {
		copies[original] = fmt.Sprintf("%s-%d", entry, i)
		chains = append(chains, copies[original])
	}
	add("-A %s -j %s", policy, copies["INPUT"])
	if t.dropsByPolicy {
		add("-A %s -j DROP", policy)
	}
	for _, original := range originals {
		for _, r := range t.chains[original] {
			if line, isNeeded := r.copyTo(copies); isNeeded {
				rules = append(rules, line)
			}
		}
	}
	return chains, rules
}

// reachableFromInput returns INPUT and the chains that it leads to, except Mesh's.
func (t table) reachableFromInput() []string {
	chains := []string{"INPUT"}
	for i := 0; i < len(chains); i++ {
		for _, r := range t.chains[chains[i]] {
			_, isChain := t.chains[r.target()]
			if isChain && !strings.HasPrefix(r.target(), chainPrefix) && !slices.Contains(chains, r.target()) {
				chains = append(chains, r.target())
			}
		}
	}
	return chains
}

// copyTo returns the rule for the copy of its chain. copies maps the names of chains to those of their copies.
func (r rule) copyTo(copies map[string]string) (line string, isNeeded bool) {
	words := word.FindAllString(r.line, -1)
	words[1] = copies[words[1]]
	jump := slices.IndexFunc(words, func(w string) bool { return w == "-j" || w == "-g" })
	switch target := r.target(); {
	case copies[target] != "":
		words[jump+1] = copies[target]
	case target == "REJECT": // valid only in the table filter
		words = append(words[:jump+1], "DROP")
	case !slices.Contains([]string{"", "ACCEPT", "DROP", "RETURN", "LOG"}, target):
		return "", false
	}
	return strings.Join(words, " "), true
}
