package ingress

import (
	"net/netip"
	"testing"
)

func TestOneClientCannotUseAllPassthroughConnections(t *testing.T) {
	var counts passthroughCounts
	busy := netip.MustParseAddr("2001:db8::1")
	expect(t, "allowed at the limit", counts.add(busy, maxPassedPerClient), true)
	expect(t, "allowed from the same /64", counts.add(busy.Next(), 1), false)
	expect(t, "allowed from another client", counts.add(netip.MustParseAddr("192.0.2.1"), 1), true)
	counts.add(busy, -maxPassedPerClient-1)
	expect(t, "clients", len(counts.byClient), 1)
}
