// Package lostaddress keeps an address usable within a machine that has lost it, by assigning it to the loopback interface.
//
// A node's servers listen on its address, and its containers' credentials name it. Without that address, the first node could start
// neither its applications' database nor the control plane that would change the address.
//
// The address may now belong to a neighbour, and Linux answers ARP requests for the addresses of all interfaces. So the address gets
// the scope "host", and each interface is first set to ignore requests for that scope.
package lostaddress

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/vishvananda/netlink"
)

// InventoryKey holds the address in a host's report, while it is lost.
const InventoryKey = "lostAddress"

const (
	label           = "lo:mesh"
	ignoreHostScope = "3" // a value of arp_ignore
)

var loopback = &netlink.Device{Index: 1, Name: "lo"}

// lookUp returns this package's copy of the address, and whether the machine lacks any other.
func lookUp(address string) (kept *netlink.Addr, lost bool, _ error) {
	ip := net.ParseIP(address)
	if ip.To4() == nil || ip.IsLoopback() {
		return nil, false, nil
	}
	all, err := netlink.AddrList(nil, netlink.FAMILY_V4)
	for errors.Is(err, netlink.ErrDumpInterrupted) {
		all, err = netlink.AddrList(nil, netlink.FAMILY_V4)
	}
	if err != nil {
		return nil, false, fmt.Errorf("list this machine's addresses: %w", err)
	}
	lost = true
	for _, a := range all {
		switch {
		case !a.IP.Equal(ip):
		case a.Label == label:
			kept = &a
		default:
			lost = false
		}
	}
	return kept, lost, nil
}

// IsLost reports whether the machine is known to lack an IPv4 address, apart from the copy that [Keep] adds.
func IsLost(address string) bool {
	_, lost, _ := lookUp(address)
	return lost
}

// Keep assigns the address to the loopback interface while it is lost, and removes it from there once it is back.
func Keep(address string) error {
	kept, lost, err := lookUp(address)
	if err != nil {
		return err
	}
	if !lost {
		return remove(kept)
	}
	if err = hideFromNeighbours(); err == nil && kept == nil {
		err = netlink.AddrReplace(loopback, &netlink.Addr{IPNet: netlink.NewIPNet(net.ParseIP(address)), Label: label, Scope: int(netlink.SCOPE_HOST)})
	}
	if err != nil {
		return fmt.Errorf("assign the lost address %s to the loopback interface: %w", address, err)
	}
	return nil
}

// Release undoes [Keep].
func Release(address string) error {
	kept, _, err := lookUp(address)
	return errors.Join(err, remove(kept))
}

func remove(kept *netlink.Addr) error {
	if kept == nil {
		return nil
	}
	if err := netlink.AddrDel(loopback, kept); err != nil {
		return fmt.Errorf("remove the address %s from the loopback interface: %w", kept.IP, err)
	}
	return nil
}

// hideFromNeighbours leaves stricter settings alone. The kernel uses the higher of an interface's value and that of "all".
func hideFromNeighbours() error {
	const all = "/proc/sys/net/ipv4/conf/all/arp_ignore"
	answersForAny := func(file string) bool {
		value, _ := os.ReadFile(file)
		return strings.TrimSpace(string(value)) == "0"
	}
	if !answersForAny(all) {
		return nil
	}
	settings, _ := filepath.Glob("/proc/sys/net/ipv4/conf/*/arp_ignore")
	for _, file := range settings {
		if file == all || !answersForAny(file) {
			continue
		}
		if err := os.WriteFile(file, []byte(ignoreHostScope), 0o644); err != nil && !errors.Is(err, fs.ErrNotExist) { // interfaces come and go
			return err
		}
	}
	return nil
}
