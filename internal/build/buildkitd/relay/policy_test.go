package relay

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// enterTestNetworkNamespace moves the test's thread into a new network namespace with an uplink and a container bridge.
func enterTestNetworkNamespace(t *testing.T) {
	t.Helper()
	testenv.RequirePrivileges(t)
	runtime.LockOSThread() // never unlocked, so Go discards this thread and its network namespace when the test ends
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		t.Fatal(err)
	}
	for address, link := range map[string]netlink.Link{
		"10.1.0.2/24": &netlink.Veth{Name: "uplink", PeerName: "router"},
		"10.2.0.1/24": &netlink.Bridge{Name: "containers"},
	} {
		parsed, _ := netlink.ParseAddr(address)
		if err := errors.Join(netlink.LinkAdd(link), netlink.AddrAdd(link, parsed), netlink.LinkSetUp(link)); err != nil {
			t.Fatal(err)
		}
	}
	if err := netlink.RouteAdd(&netlink.Route{Gw: net.ParseIP("10.1.0.1")}); err != nil {
		t.Fatal(err)
	}
}

func TestPolicyClassifiesDestinations(t *testing.T) {
	t.Parallel()
	enterTestNetworkNamespace(t)
	allow, err := ParseRules("10.2.0.128/25, https://10.1.0.2/simple, localhost:3128")
	if err != nil {
		t.Fatal(err)
	}
	for to, want := range map[string]string{
		"198.51.100.7:443": "", "10.1.0.3:80": "", "10.2.0.200:1": "", "10.1.0.2:443": "", "127.0.0.1:3128": "",
		"10.1.0.2:80": "builder's machine", "10.2.0.1:80": "builder's machine", "10.2.0.2:80": "container",
		"127.0.0.1:80": "loopback", "0.0.0.0:80": "loopback", "169.254.7.7:80": "link-local", "100.80.0.2:80": "private network",
	} {
		_, err := Policy{Allow: allow}.checkDestination(t.Context(), netip.MustParseAddrPort(to))
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("check(%s) = %v, want %q", to, err, want)
		}
	}
	unreadable := Policy{Deny: func() ([]Rule, error) { return nil, os.ErrPermission }}
	if _, err := unreadable.checkDestination(t.Context(), netip.MustParseAddrPort("10.1.0.3:80")); err == nil {
		t.Error("a destination is allowed although the deny list is unreadable")
	}
}

func TestCheckAddressRefusesWhatStepsCannotReach(t *testing.T) {
	t.Parallel()
	policy, err := Settings{Allow: "[2001:db8::2]:443, 192.0.2.2", Deny: "192.0.2.0/24, 2001:db8::/64", GoProxy: "http://192.0.2.3/go-proxy"}.Policy()
	if err != nil {
		t.Fatal(err)
	}
	for to, want := range map[string]string{
		"192.0.2.1:443": "deny list", "[::ffff:192.0.2.1]:443": "deny list", "192.0.2.2:443": "<nil>",
		"192.0.2.3:80":      "deny list; only its Go module proxy",
		"[2001:db8::1]:443": "deny list", "[2001:db8::1%eth0]:443": "deny list", "[64:ff9b::192.0.2.1]:443": "deny list",
		"[::1]:443": "loopback", "[fe80::1]:443": "link-local", "[2001:db8::2]:443": "<nil>",
	} {
		if got := fmt.Sprint(policy.CheckAddress(t.Context(), netip.MustParseAddrPort(to))); !strings.Contains(got, want) {
			t.Errorf("CheckAddress(%s) = %s, want %q", to, got, want)
		}
	}
}

func TestUnlistedIPv6AddressIsNotRejected(t *testing.T) {
	t.Parallel()
	for _, to := range []string{"[2001:db8::1]:443", "[64:ff9b::198.51.100.7]:443"} {
		if err := (Policy{}).rejectListedDestination(t.Context(), netip.MustParseAddrPort(to)); err != nil {
			t.Errorf("rejectListedDestination(%s) = %v, want nil", to, err)
		}
	}
}

func TestCheckAddressDistinguishesRefusalsFromFailures(t *testing.T) {
	t.Parallel()
	noDNS := &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) { return nil, os.ErrDeadlineExceeded }}
	denyAll := func() ([]Rule, error) { return ParseRules("0.0.0.0/0") }
	for name, c := range map[string]struct {
		policy  Policy
		refused bool
	}{
		"denied":                  {Policy{Deny: denyAll}, true},
		"Go proxy":                {Policy{Deny: denyAll, Allow: GoProxyRules("http://192.0.2.1/go-proxy")}, true},
		"unreadable deny list":    {Policy{Deny: func() ([]Rule, error) { return nil, os.ErrPermission }}, false},
		"unresolved denied name":  {Policy{Deny: func() ([]Rule, error) { return ParseRules("node.test") }, resolver: noDNS}, false},
		"unresolved allowed name": {Policy{Deny: denyAll, Allow: []Rule{{name: "git.test"}}, resolver: noDNS}, false},
	} {
		err := c.policy.CheckAddress(t.Context(), netip.MustParseAddrPort("192.0.2.1:80"))
		if _, refused := errors.AsType[refusalError](err); err == nil || refused != c.refused {
			t.Errorf("%s: error = %v, refusal = %t, want an error with refusal = %t", name, err, refused, c.refused)
		}
	}
}

func TestDenyListRefusesWhenALookupFails(t *testing.T) {
	t.Parallel()
	policy := Policy{
		Deny:     func() ([]Rule, error) { return ParseRules("node.test") },
		resolver: &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) { return nil, os.ErrDeadlineExceeded }},
	}
	if err := policy.checkDenyList(t.Context(), netip.MustParseAddrPort("198.51.100.7:80")); err == nil {
		t.Error("a destination is allowed although a denied name could not be resolved")
	}
}

func TestParseRulesRejectsInvalidEntries(t *testing.T) {
	t.Parallel()
	for _, entry := range []string{"*", "10.0.0.300", "10.0.0.0/33", "host:0", "host:70000", "host:", ":80", "file:///srv", "http://user:password@host:x"} {
		if _, err := ParseRules(entry); err == nil || strings.Contains(err.Error(), "password") {
			t.Errorf("ParseRules(%q) error = %v, want one without the password", entry, err)
		}
	}
}

func FuzzMirrorRulesNameOneServer(f *testing.F) {
	f.Add("https://proxy.example/go,direct|off")
	f.Add("sparse+http://[::1]:8080/index/ 10.0.0.0/8 localhost:3128")
	f.Fuzz(func(t *testing.T, list string) {
		for _, rule := range GoProxyRules(list) {
			if rule.port == 0 || (rule.name == "" && !rule.network.IsSingleIP()) {
				t.Errorf("rule = %+v, want one host and one port", rule)
			}
		}
	})
}
