package main

import (
	"net/netip"
	"slices"
	"testing"
)

func TestParseNetworksExpandsCloudflare(t *testing.T) {
	networks, err := parseNetworks("cloudflare,10.0.0.0/8")
	for address, want := range map[string]bool{"172.70.1.1": true, "2606:4700::1": true, "10.1.1.1": true, "192.0.2.1": false} {
		if got := slices.ContainsFunc(networks, func(n netip.Prefix) bool { return n.Contains(netip.MustParseAddr(address)) }); err != nil || got != want {
			t.Errorf("%s is trusted = %v, %v; want %v", address, got, err, want)
		}
	}
}
