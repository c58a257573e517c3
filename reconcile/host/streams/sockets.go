package streams

import (
	"bufio"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"net/netip"
	"os"
	"strconv"
	"strings"
)

// listener is a listening TCP socket on the node's network.
type listener struct {
	address netip.Addr
	port    uint16
	socket  string // "socket:[inode]", as in the links of /proc/PID/fd
}

// reachableAt returns the addresses to try for a connection from the node itself.
func (l listener) reachableAt() []netip.Addr {
	switch l.address {
	case netip.IPv4Unspecified():
		return []netip.Addr{loopback4}
	case netip.IPv6Unspecified():
		return []netip.Addr{loopback4, loopback6}
	}
	return []netip.Addr{l.address}
}

// accepts reports whether the kernel may pass a connection to address to this socket.
func (l listener) accepts(address netip.Addr) bool {
	return l.address == address || l.address == netip.IPv6Unspecified() || (l.address == netip.IPv4Unspecified() && address.Is4())
}

// ListenAddresses returns the TCP addresses that are listened on in a process's network namespace.
func ListenAddresses(pid int) (addresses []netip.AddrPort) {
	for _, l := range readListeners("/proc/" + strconv.Itoa(pid)) {
		addresses = append(addresses, netip.AddrPortFrom(l.address, l.port))
	}
	return addresses
}

// readListeners returns the listening sockets below a directory of /proc. The kernel's tables start with those, so it
// stops at the first other one.
func readListeners(proc string) (found []listener) {
	for _, table := range []string{proc + "/net/tcp", proc + "/net/tcp6"} {
		file, err := os.Open(table)
		if err != nil {
			continue // IPv6 may be disabled
		}
		lines := bufio.NewScanner(file)
		for lines.Scan(); lines.Scan(); { // the first line is a heading
			l, ok := parseListener(lines.Text())
			if !ok {
				break
			}
			found = append(found, l)
		}
		file.Close()
	}
	return found
}

// parseListener parses a line of /proc/net/tcp or /proc/net/tcp6. It returns false unless the socket is listening.
func parseListener(line string) (listener, bool) {
	const local, state, inode, listening = 1, 3, 9, "0A"
	fields := strings.Fields(line)
	if len(fields) <= inode || fields[state] != listening {
		return listener{}, false
	}
	hexAddress, hexPort, _ := strings.Cut(fields[local], ":")
	port, portErr := strconv.ParseUint(hexPort, 16, 16)
	raw, err := hex.DecodeString(hexAddress)
	for i := 0; i+4 <= len(raw); i += 4 { // the kernel prints each 32-bit word as a number in the machine's byte order
		binary.NativeEndian.PutUint32(raw[i:], binary.BigEndian.Uint32(raw[i:]))
	}
	address, ok := netip.AddrFromSlice(raw)
	return listener{address.Unmap(), uint16(port), "socket:[" + fields[inode] + "]"}, ok && err == nil && portErr == nil
}

// socketsOf returns the sockets that the selected processes have open.
func socketsOf(selected func(pid int) bool) map[string]bool {
	sockets := map[string]bool{}
	processes, _ := os.ReadDir("/proc")
	for _, process := range processes {
		pid, err := strconv.Atoi(process.Name())
		if err != nil || !selected(pid) {
			continue
		}
		dir := fmt.Sprintf("/proc/%d/fd/", pid)
		descriptors, _ := os.ReadDir(dir)
		for _, descriptor := range descriptors {
			if target, err := os.Readlink(dir + descriptor.Name()); err == nil && strings.HasPrefix(target, "socket:") {
				sockets[target] = true
			}
		}
	}
	return sockets
}
