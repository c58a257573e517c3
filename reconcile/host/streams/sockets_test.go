package streams

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"testing"

	"github.com/mesh-control/mesh/reconcile/command"
)

func TestDialSharedNetworkReachesOnlyTheOwnersSocket(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	port := listener.Addr().(*net.TCPAddr).AddrPort().Port()
	conn, err := dialSharedNetwork(t.Context(), "app/web", port, func(pid int) bool { return pid == os.Getpid() })
	if err != nil {
		t.Fatalf("dial the owner's port: %v", err)
	}
	conn.Close()
	if _, err := dialSharedNetwork(t.Context(), "app/web", port, func(int) bool { return false }); command.ReasonOf(err) != command.Refused {
		t.Errorf("dial another process's port: error = %v, want a refusal", err)
	}
}

func TestOwnedAddressesAvoidOtherSockets(t *testing.T) {
	for _, c := range []struct{ own, other, want string }{
		{"0.0.0.0", "192.0.2.1", "[127.0.0.1]"},
		{"0.0.0.0", "127.0.0.1", "[]"},
		{"::", "192.0.2.1", "[127.0.0.1 ::1]"},
		{"::", "0.0.0.0", "[::1]"},
		{"192.0.2.1", "127.0.0.1", "[192.0.2.1]"},
		{"127.0.0.1", "127.0.0.1", "[]"},
	} {
		listeners := []listener{{address: netip.MustParseAddr(c.own), socket: "own"}, {address: netip.MustParseAddr(c.other), socket: "other"}}
		if got := fmt.Sprint(ownedAddresses(listeners, map[string]bool{"own": true})); got != c.want {
			t.Errorf("own socket at %s, another at %s: addresses = %s, want %s", c.own, c.other, got, c.want)
		}
	}
}

func FuzzParseListener(f *testing.F) {
	f.Add("0: 0100007F:1F90 00000000:0000 0A 00000000:00000000 00:00000000 00000000 0 0 4711 1")
	f.Add("1: 00000000000000000000000001000000:0050 00000000000000000000000000000000:0000 0A 0:0 0:0 0 0 0 12 1")
	f.Add("2: 0100:ZZ 0 0A 0 0 0 0 0 1")
	f.Fuzz(func(t *testing.T, line string) {
		if l, ok := parseListener(line); ok && (!l.address.IsValid() || l.address.Is4In6()) {
			t.Errorf("parseListener(%q) accepted the address %v", line, l.address)
		}
	})
}
