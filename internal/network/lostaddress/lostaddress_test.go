package lostaddress

import (
	"net"
	"os"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/mesh-control/mesh/internal/test/isolated"
)

func TestMain(m *testing.M) { isolated.Main(m) }

func TestKeepHoldsAnAddressOnlyWhileItIsLost(t *testing.T) {
	const address = "192.0.2.7"
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	expect := func(when string, lost, listens bool) {
		t.Helper()
		listener, err := net.Listen("tcp", address+":0")
		if err == nil {
			listener.Close()
		}
		if IsLost(address) != lost || (err == nil) != listens {
			t.Errorf("%s: lost = %t, listening: %v; want lost = %t, listens = %t", when, IsLost(address), err, lost, listens)
		}
	}
	link := &netlink.Veth{Name: "plain", Flags: net.FlagUp, PeerName: "strict"}
	must(netlink.LinkAdd(link))
	defer netlink.LinkDel(link)
	arpIgnore := func(name string) string { return "/proc/sys/net/ipv4/conf/" + name + "/arp_ignore" }
	for name, value := range map[string]string{"all": "0", "plain": "0", "strict": "1"} {
		must(os.WriteFile(arpIgnore(name), []byte(value), 0o644))
	}

	must(Keep(address))
	must(Keep(address))
	expect("kept", true, true)
	for name, want := range map[string]string{"all": "0\n", "plain": "3\n", "strict": "1\n"} {
		if got, err := os.ReadFile(arpIgnore(name)); string(got) != want {
			t.Errorf("arp_ignore of %s = %q, %v; want %q", name, got, err, want)
		}
	}
	must(Release(address))
	expect("released", true, false)

	must(Keep(address))
	lease := &netlink.Addr{IPNet: netlink.NewIPNet(net.ParseIP(address))}
	must(netlink.AddrAdd(link, lease))
	must(Keep(address))
	expect("back", false, true)
	must(netlink.AddrDel(link, lease))
	expect("lost again", true, false)
}
