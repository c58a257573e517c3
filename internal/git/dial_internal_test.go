package git

import (
	"net"
	"net/netip"
	"syscall"
	"testing"
)

func TestDialIsRefusedOnlyIfNoAddressPassed(t *testing.T) {
	t.Parallel()
	refused, unchecked := Errorf(Invalid, "denied"), Errorf(Unreachable, "no route")
	for name, c := range map[string]struct {
		first, second, dial error
		want                Reason
	}{
		"refused, then down":     {refused, nil, refused, Unreachable},
		"down, then refused":     {nil, refused, syscall.ECONNREFUSED, Unreachable},
		"both refused":           {refused, refused, refused, Invalid},
		"no route, then refused": {unchecked, refused, unchecked, Invalid},
		"no route":               {unchecked, unchecked, unchecked, Unreachable},
	} {
		var checks addressChecks
		checks.record(netip.MustParseAddrPort("[2001:db8::1]:443"), c.first)
		checks.record(netip.MustParseAddrPort("192.0.2.1:443"), c.second)
		err := checks.explainFailure("git.example:443", &net.OpError{Op: "dial", Err: c.dial})
		if got := ReasonOf(Classify(t.Context(), "https://git.example/app.git", nil, err)); got != c.want {
			t.Errorf("%s: reason = %s, want %s", name, got, c.want)
		}
	}
}
