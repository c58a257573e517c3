package host

import (
	"net/netip"
	"strings"
	"testing"
)

func TestExplainListening(t *testing.T) {
	for _, c := range []struct {
		addresses, want string
		otherPort       int
	}{
		{"0.0.0.0:8080 127.0.0.1:9000", "", 0},
		{"127.0.0.11:41000", "", 0},
		{"127.0.0.1:8080 0.0.0.0:9090", "port 8080 of loopback only", 0},
		{"[::]:5000 0.0.0.0:3000 127.0.0.11:41000", "listens on port 3000, but its route has port 8080", 3000},
		{"[::1]:3000", "port 3000 of loopback only, and must listen on 0.0.0.0:8080", 0},
	} {
		var addresses []netip.AddrPort
		for address := range strings.FieldsSeq(c.addresses) {
			addresses = append(addresses, netip.MustParseAddrPort(address))
		}
		got, otherPort := explainListening(addresses, []int{8080})
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") || otherPort != c.otherPort {
			t.Errorf("%s: cause = %q and port %d, want %q and port %d", c.addresses, got, otherPort, c.want, c.otherPort)
		}
	}
}
