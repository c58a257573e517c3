package schema

import (
	"strings"
	"testing"
)

func TestParsePrivateRangeExplainsRefusals(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"":              "IPv4 network",
		"10.200.0.0":    "IPv4 network",
		"fd00::/8":      "IPv4 network",
		"10.200.0.0/24": "too small",
		"10.0.0.0/7":    "public addresses",
		"8.8.0.0/16":    "public addresses",
		"127.0.0.0/8":   "public addresses",
		"10.200.1.0/16": "use 10.200.0.0/16",
	} {
		if _, err := ParsePrivateRange(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("ParsePrivateRange(%q): error = %v, want one with %q", text, err, want)
		}
	}
	for _, text := range []string{DefaultPrivateRange, "10.0.0.0/8", "172.30.0.0/16", "192.168.0.0/16"} {
		if network, err := ParsePrivateRange(text); err != nil || network.String() != text {
			t.Errorf("ParsePrivateRange(%q) = %s, %v; want the same range", text, network, err)
		}
	}
}

func FuzzParsePrivateRange(f *testing.F) {
	for _, seed := range []string{DefaultPrivateRange, "10.200.1.0/16", "::ffff:10.0.0.0/104"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		network, err := ParsePrivateRange(text)
		if err == nil && (network.String() != text || !network.Addr().Is4() || network.Bits() < 8 || network.Bits() > 16) {
			t.Errorf("ParsePrivateRange(%q) = %s, want the same text and an IPv4 network from /8 to /16", text, network)
		}
	})
}
