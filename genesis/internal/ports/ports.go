// Package ports chooses and records the TCP ports of an installation.
package ports

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"slices"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/install/prerequisites"
)

// Set lists the ports that an installation's servers listen on. The installer chooses unprivileged ports and
// reuses them on later runs.
type Set struct {
	Registry   int `json:"registry"`
	Postgres   int `json:"postgres"`
	Broker     int `json:"broker"`
	Management int `json:"management"`
	Dist       int `json:"dist"`
	EPMD       int `json:"epmd"`
	Proxy      int `json:"proxy"`
	Git        int `json:"git"`
	Controller int `json:"controller"`
	Metrics    int `json:"metrics"` // catalogue metrics
	Builder    int `json:"builder"` // builder metrics
}

// DefaultFirst is the lowest port that an installation uses by default.
const DefaultFirst = 7400

// All returns a pointer to each port.
func (p *Set) All() []*int {
	return []*int{&p.Registry, &p.Postgres, &p.Broker, &p.Management, &p.Dist, &p.EPMD, &p.Proxy, &p.Git, &p.Controller, &p.Metrics, &p.Builder}
}

// Read returns the port numbers that the installer chose and saved in the installation directory.
func Read(l layout.Layout) (Set, error) {
	var p Set
	err := files.ReadJSON(l.PortsFile(), &p)
	return p, err
}

// ReadByName returns the recorded ports by service name. The map is empty if the installer has not chosen
// ports yet.
func ReadByName(l layout.Layout) (map[string]int, error) {
	recorded := map[string]int{}
	if err := files.ReadJSON(l.PortsFile(), &recorded); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return recorded, nil
}

// Choose returns the installation's ports. It reads them from the ports file, or from fixedPorts if there is
// no file. Each port that is still unset, as in a file from an older Mesh version, gets a free number,
// starting at lowestPort. Newly chosen ports are saved to the file.
func Choose(l layout.Layout, address string, lowestPort int, fixedPorts *Set) (Set, error) {
	p, err := Plan(l, address, lowestPort, fixedPorts)
	if saved, _ := Read(l); err != nil || saved == p {
		return p, err
	}
	return p, fsutil.WriteJSON(l.PortsFile(), p)
}

// Plan is like [Choose], but saves nothing.
func Plan(l layout.Layout, address string, lowestPort int, fixedPorts *Set) (Set, error) {
	p, err := Read(l)
	if errors.Is(err, os.ErrNotExist) {
		p = *fixedPorts
	} else if err != nil {
		return p, err
	}
	all := p.All()
	taken := map[int]bool{}
	for _, port := range all {
		taken[*port] = true
	}
	next := lowestPort
	for _, port := range all {
		if *port != 0 {
			continue
		}
		for ; taken[next] || !IsFree(address, next); next++ {
			if next > lowestPort+1000 {
				return p, fmt.Errorf("choose ports: none free between %d and %d", lowestPort, next)
			}
		}
		*port = next
		next++
	}
	return p, nil
}

// DefaultRouteAddress returns the address from which this machine reaches other networks.
func DefaultRouteAddress() (string, bool) {
	conn, err := net.DialUDP("udp4", nil, &net.UDPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 9}) // selects a route, and sends nothing
	if err != nil {
		return "", false
	}
	defer conn.Close()
	return conn.LocalAddr().(*net.UDPAddr).IP.String(), true
}

// IsFree reports whether port is free on both address and 127.0.0.1.
func IsFree(address string, port int) bool {
	return canListen("127.0.0.1", port) && canListen(address, port)
}

// IsFreeFor is like [IsFree], but if the servers run in containers, it tests a fixed port only on the address that publishes it.
// The machine's own PostgreSQL can then keep 127.0.0.1:5432.
func IsFreeFor(containers bool, address string, port int) bool {
	if published, fixed := prerequisites.FixedPorts(address)[port]; fixed && containers {
		return canListen(published, port)
	}
	return IsFree(address, port)
}

// IsLocalAddress reports whether address is one of this machine's IP addresses. Being able to listen on it is
// not enough, because Listen also accepts 0.0.0.0 and broadcast addresses.
func IsLocalAddress(address string) bool {
	ip := net.ParseIP(address)
	addrs, err := net.InterfaceAddrs()
	return err == nil && canListen(address, 0) && (ip.IsLoopback() || slices.ContainsFunc(addrs, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.IP.Equal(ip)
	}))
}

// canListen reports whether the IP address and port can be bound. It does not resolve host names.
func canListen(address string, port int) bool {
	ip := net.ParseIP(address)
	if ip == nil {
		return false
	}
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: ip, Port: port})
	if err != nil {
		return false
	}
	return listener.Close() == nil
}
