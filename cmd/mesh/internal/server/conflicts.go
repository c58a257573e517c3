package server

import (
	"fmt"
	"maps"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/internal/install/prerequisites"
)

// Listener is a listening TCP socket.
type Listener struct {
	Address netip.AddrPort // 0.0.0.0 if the socket accepts IPv4 on all addresses
	Program string
}

// Conflict is a state of the machine that would make the setup fail.
type Conflict struct{ Problem, Remedy string }

var (
	// socketLine matches a line of ss -Hltnp. The address may be followed by an interface, as in 127.0.0.53%lo:53.
	socketLine = regexp.MustCompile(`^LISTEN\s+\d+\s+\d+\s+\[?([^\s%\]]+)\S*:(\d+)\s`)
	socketUser = regexp.MustCompile(`users:\(\("([ -~]+?)",`)
)

// parseListeners parses the output of ss, with semicolons for newlines.
func parseListeners(text string) (listeners []Listener) {
	for line := range strings.SplitSeq(text, ";") {
		match := socketLine.FindStringSubmatch(line)
		if match == nil {
			continue
		}
		socket, err := netip.ParseAddrPort(net.JoinHostPort(strings.Replace(match[1], "*", "0.0.0.0", 1), match[2]))
		if err != nil {
			continue
		}
		listener := Listener{Address: netip.AddrPortFrom(socket.Addr().Unmap(), socket.Port()), Program: "another program"}
		if user := socketUser.FindStringSubmatch(line); user != nil {
			listener.Program = user[1]
		}
		listeners = append(listeners, listener)
	}
	return listeners
}

func parseKiB(text string) int64 {
	kib, err := strconv.ParseInt(text, 10, 54)
	if err != nil {
		return -1
	}
	return kib << 10
}

// ListenerOn returns a socket that keeps a server from binding a port on an IPv4 address, or on all addresses if that is empty.
func (s State) ListenerOn(address, port string) (Listener, bool) {
	for _, l := range s.Listeners {
		overlaps := address == "" || l.Address.Addr().String() == address || l.Address.Addr() == netip.IPv4Unspecified()
		if overlaps && strconv.Itoa(int(l.Address.Port())) == port {
			return l, true
		}
	}
	return Listener{}, false
}

// InstallerConflicts returns the reasons for which the installer would refuse to create a mesh at an address.
func (s State) InstallerConflicts(address string) (conflicts []Conflict) {
	if len(s.Addresses) > 0 && !slices.Contains(s.Addresses, address) {
		conflicts = append(conflicts, Conflict{
			address + " is not an address of the server",
			"pass one of " + strings.Join(s.Addresses, ", ") + " as --address, and an address that NAT maps to it as --public-address",
		})
	}
	if s.FreeDisk >= 0 && s.FreeDisk < prerequisites.MinDisk {
		conflicts = append(conflicts, Conflict{describeShortage("disk space", s.FreeDisk, prerequisites.MinDisk), "free up disk space, or choose another --dir"})
	}
	if s.FreeMemory >= 0 && s.FreeMemory < prerequisites.MinMemory {
		conflicts = append(conflicts, Conflict{describeShortage("memory", s.FreeMemory, prerequisites.MinMemory), "stop other programs, or use a larger server"})
	}
	fixed := prerequisites.FixedPorts(address)
	for _, port := range slices.Sorted(maps.Keys(fixed)) {
		l, taken := s.ListenerOn(fixed[port], strconv.Itoa(port))
		if !taken {
			continue
		}
		remedy := fmt.Sprintf("move %s from port %d to another", l.Program, port)
		if fixed[port] != "127.0.0.1" {
			remedy += ", or have it listen only on 127.0.0.1"
		}
		conflicts = append(conflicts, Conflict{fmt.Sprintf("%s listens on %s, and Mesh needs %s:%d", l.Program, l.Address, fixed[port], port), remedy})
	}
	return conflicts
}

func describeShortage(resource string, free, needed int64) string {
	return fmt.Sprintf("%d MiB of %s are free, and Mesh needs %d MiB", free>>20, resource, needed>>20)
}
