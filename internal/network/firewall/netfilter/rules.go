// Package netfilter reads, tests and adapts this machine's firewall. Package firewall explains the design.
//
// It runs the program iptables, which selects the same backend as ufw and Docker do. Everything here requires root.
package netfilter

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/network/firewall"
)

// commandTimeout includes the wait for another program's lock on the rules.
const commandTimeout = 10 * time.Second

// run runs one of the programs of iptables.
func run(ctx context.Context, input, program string, args ...string) (string, error) {
	return execute(ctx, input, program, append([]string{"--wait"}, args...)...)
}

func execute(ctx context.Context, input, program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("run %s: %w: %s", program, err, bytes.TrimSpace(stderr.Bytes()))
	}
	return string(out), nil
}

// table is the filter table of iptables.
type table struct {
	dropsByPolicy bool
	chains        map[string][]rule
}

type rule struct {
	line    string
	options map[string]string // without the negated ones
	// conditional is set if the rule does not match every packet.
	conditional bool
}

func (r rule) target() string { return r.options["-j"] + r.options["-g"] }

func (r rule) refusesAll() bool {
	return !r.conditional && (r.target() == "DROP" || r.target() == "REJECT")
}

// readTable reads the other chains only if INPUT has rules, because Docker or fail2ban can add thousands.
func readTable(ctx context.Context) (table, error) {
	text, err := run(ctx, "", "iptables", "-S", "INPUT")
	if t := parseTable(text); err != nil || len(t.chains["INPUT"]) == 0 {
		return t, err
	}
	return readWholeTable(ctx)
}

func readWholeTable(ctx context.Context) (table, error) {
	text, err := run(ctx, "", "iptables", "-S")
	return parseTable(text), err
}

var word = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|\S+`)

// parseTable parses the output of iptables -S.
func parseTable(text string) table {
	t := table{chains: map[string][]rule{}}
	for line := range strings.Lines(text) {
		switch words := word.FindAllString(line, -1); {
		case slices.Equal(words, []string{"-P", "INPUT", "DROP"}):
			t.dropsByPolicy = true
		case len(words) == 2 && words[0] == "-N":
			t.chains[words[1]] = nil
		case len(words) >= 2 && words[0] == "-A":
			t.chains[words[1]] = append(t.chains[words[1]], parseRule(strings.TrimSpace(line), words[2:]))
		}
	}
	return t
}

func parseRule(line string, words []string) rule {
	r := rule{line: line, options: map[string]string{}}
	for i, option := range words {
		if !strings.HasPrefix(option, "-") {
			continue
		}
		if !slices.Contains([]string{"-j", "-g", "-m", "--comment", "--reject-with"}, option) {
			r.conditional = true
		}
		if negated := i > 0 && words[i-1] == "!"; !negated && i+1 < len(words) {
			r.options[option] = words[i+1]
		}
	}
	return r
}

// denies reports whether a packet that no specific rule accepts is refused.
func (t table) denies() bool {
	return t.dropsByPolicy || slices.ContainsFunc(t.chains["INPUT"], rule.refusesAll)
}

// startsDefault reports whether a rule of INPUT applies the default. ufw first logs the packets that it will refuse.
func (r rule) startsDefault() bool { return r.refusesAll() || r.target() == "ufw-after-logging-input" }

// openPorts returns the ports on which another machine's new connection may be accepted. It errs towards open: it ignores
// denials, and the addresses to which a rule is limited.
func (t table) openPorts() []firewall.Range {
	var open []firewall.Range
	for chains, i := []string{"INPUT"}, 0; i < len(chains); i++ {
		for _, r := range t.chains[chains[i]] {
			if r.refusesAll() {
				break
			}
			_, jumps := t.chains[r.target()]
			ports := r.options["--dport"] + r.options["--dports"]
			switch {
			case !r.matchesNewConnections() || strings.HasPrefix(r.target(), chainPrefix):
			case ports != "" && (jumps || r.target() == "ACCEPT"):
				open = append(open, parseRanges(r.options["-p"], ports)...)
			case r.target() == "ACCEPT":
				open = append(open, firewall.Range{Protocol: r.options["-p"], Last: math.MaxUint16})
			case jumps && !slices.Contains(chains, r.target()):
				chains = append(chains, r.target())
			}
		}
	}
	return open
}

// matchesNewConnections reports whether the rule can match the first TCP or UDP packet from another machine.
func (r rule) matchesNewConnections() bool {
	state, in := r.options["--ctstate"]+r.options["--state"], r.options["-i"]
	isLocal := in == "lo" || slices.Contains(bridgePatterns, in) || firewall.BridgeName.MatchString(in)
	return !isLocal && (state == "" || strings.Contains(state, "NEW")) &&
		r.options["--sport"] == "" && slices.Contains([]string{"", "tcp", "udp"}, r.options["-p"])
}

// parseRanges parses a list such as 80,443,8000:8100.
func parseRanges(protocol, list string) (ranges []firewall.Range) {
	for item := range strings.SplitSeq(list, ",") {
		from, to, isRange := strings.Cut(item, ":")
		if !isRange {
			to = from
		}
		first, firstErr := strconv.ParseUint(from, 10, 16)
		last, lastErr := strconv.ParseUint(to, 10, 16)
		if firstErr == nil && lastErr == nil {
			ranges = append(ranges, firewall.Range{Protocol: protocol, First: int(first), Last: int(last)})
		}
	}
	return ranges
}
