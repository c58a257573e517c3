package server

import (
	"strings"
	"testing"
)

func TestPortsWithoutRule(t *testing.T) {
	const deny = "Status: active\nDefault: deny (incoming), allow (outgoing)\n22/tcp  ALLOW IN  Anywhere\n"
	for status, want := range map[string]string{
		"Status: inactive":                           "",
		"Default: allow (incoming), deny (outgoing)": "",
		deny: "80 443",
		deny + "80,443/tcp (WWW Full)  ALLOW IN  Anywhere":                 "",
		deny + "443  ALLOW IN  10.0.0.80":                                  "80",
		deny + "80/tcp on eth0  DENY IN  Anywhere":                         "443",
		deny + "8080/tcp  ALLOW IN  Anywhere\n443/udp  ALLOW IN  Anywhere": "80 443",
		deny + "80/tcp  ALLOW FWD  Anywhere\n443/tcp  ALLOW OUT  Anywhere": "80 443",
	} {
		if got := strings.Join(portsWithoutRule(status, []string{"80", "443"}), " "); got != want {
			t.Errorf("ports = %q, want %q, for:\n%s", got, want, status)
		}
	}
}
