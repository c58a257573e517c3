package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// Rule matches destinations by network or host name, and optionally by port.
type Rule struct {
	network netip.Prefix
	name    string // DNS name, resolved for each connection; used if the rule has no IP network
	port    uint16 // 0 matches every port
	path    string // if set, only HTTP downloads below this path are allowed
}

var (
	hostName     = regexp.MustCompile(`^([\w-]+\.)*[\w-]*[A-Za-z][\w-]*\.?$`)
	defaultPorts = map[string]string{"http": "80", "https": "443", "socks5": "1080", "socks5h": "1080", "ssh": "22", "git": "9418"}
)

// ParseRules parses a comma-separated list of networks, hosts, host:port pairs and URLs.
func ParseRules(list string) ([]Rule, error) {
	var rules []Rule
	for i, entry := range splitList(list) {
		rule, ok := parseNetworkRule(entry)
		if !ok {
			// Omit everything up to the "@" from the error message, because a URL may contain a password.
			shown := entry[strings.LastIndex(entry, "@")+1:]
			return nil, fmt.Errorf("entry %d (%q) is invalid: use a network (10.0.0.0/24), a host, host:port or a URL", i+1, shown)
		}
		rules = append(rules, rule)
	}
	return rules, nil
}

// MirrorRules returns rules for the servers in a proxy or mirror setting. It skips entries that name
// no server, such as GOPROXY's "direct".
func MirrorRules(list string) []Rule {
	var rules []Rule
	for _, entry := range splitList(list) {
		if rule, ok := parseNetworkRule(entry); ok && rule.port != 0 {
			rules = append(rules, rule)
		}
	}
	return rules
}

// GoProxyRules is like [MirrorRules], but limits access to a plain HTTP proxy to the path in its URL. This
// stops builds from reading git repositories, which the catalogue serves on the same port as its Go module
// proxy.
func GoProxyRules(list string) []Rule {
	var rules []Rule
	for _, entry := range splitList(list) {
		for _, rule := range MirrorRules(entry) {
			if u, err := url.Parse(entry); err == nil && u.Scheme == "http" {
				rule.path = strings.TrimRight(u.Path, "/")
			}
			rules = append(rules, rule)
		}
	}
	return rules
}

func splitList(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == '|' || unicode.IsSpace(r) })
}

func parseNetworkRule(entry string) (rule Rule, ok bool) {
	if network, err := netip.ParsePrefix(entry); err == nil {
		return Rule{network: network.Masked()}, true
	}
	host, port := entry, ""
	if strings.Contains(entry, "://") {
		u, err := url.Parse(strings.TrimPrefix(entry, "sparse+")) // Cargo prefixes the URLs of sparse registries with "sparse+"
		if err != nil {
			return rule, false
		}
		if host, port = u.Hostname(), cmp.Or(u.Port(), defaultPorts[u.Scheme]); port == "" {
			return rule, false
		}
	} else if h, p, err := net.SplitHostPort(entry); err == nil && p != "" {
		host, port = h, p
	}
	if port != "" {
		number, err := strconv.ParseUint(port, 10, 16)
		if err != nil || number == 0 {
			return rule, false
		}
		rule.port = uint16(number)
	}
	if host == "localhost" {
		host = "127.0.0.1"
	}
	if address, err := netip.ParseAddr(host); err == nil {
		rule.network = netip.PrefixFrom(address.Unmap(), address.Unmap().BitLen())
		return rule, true
	}
	rule.name = host
	return rule, hostName.MatchString(host)
}

// matches reports whether the rule covers the destination. If the rule's host name does not exist, the result
// is false. Any other DNS failure is an error.
func (r Rule) matches(ctx context.Context, resolver *net.Resolver, to netip.AddrPort) (bool, error) {
	if r.port != 0 && r.port != to.Port() {
		return false, nil
	}
	if r.network.IsValid() {
		return r.network.Contains(to.Addr()), nil
	}
	addresses, err := resolver.LookupNetIP(ctx, "ip", r.name)
	if failure, ok := errors.AsType[*net.DNSError](err); ok && failure.IsNotFound {
		return false, nil
	}
	return slices.ContainsFunc(addresses, func(a netip.Addr) bool { return a.Unmap() == to.Addr() }), err
}
