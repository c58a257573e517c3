package genesis

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"

	"github.com/mesh-control/mesh/internal/files"
)

// layout resolves paths inside an installation directory.
type layout struct{ dir string }

func (l layout) path(elements ...string) string {
	return filepath.Join(append([]string{l.dir}, elements...)...)
}
func (l layout) keyFile(name string) string     { return l.path("genesis", "keys", name) }
func (l layout) journalFile() string            { return l.path("genesis", "journal.jsonl") }
func (l layout) portsFile() string              { return l.path("genesis", "ports.json") }
func (l layout) programFile(name string) string { return l.path("programs", name) }
func (l layout) nodeRoot() string               { return l.path("node") }

// nodePath maps a path in a declaration to its location under the node's root directory.
func (l layout) nodePath(declared string) string { return l.path("node", declared) }

// operatorFile returns the path of the operator's CLI context file.
func (l layout) operatorFile() string { return l.path("operator.json") }

// repositories is the directory of bare repositories the catalogue serves and watches.
const repositories = "/var/lib/mesh/repositories"

// ports lists an installation's ports. They are unprivileged and are chosen once.
type ports struct {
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

const firstPort = 7400

func (p *ports) all() []*int {
	return []*int{&p.Registry, &p.Postgres, &p.Broker, &p.Management, &p.Dist, &p.EPMD, &p.Proxy, &p.Git, &p.Controller, &p.Metrics, &p.Builder}
}

func readPorts(l layout) (ports, error) {
	var p ports
	err := files.ReadJSON(l.portsFile(), &p)
	return p, err
}

// choosePorts reads the recorded ports and assigns the lowest free port to each unset one; an earlier release
// may have recorded fewer. A new installation starts from fixed.
func choosePorts(l layout, address string, first int, fixed *ports) (ports, error) {
	p, err := readPorts(l)
	if errors.Is(err, os.ErrNotExist) {
		p = *fixed
	} else if err != nil {
		return p, err
	}
	all := p.all()
	taken := map[int]bool{}
	for _, port := range all {
		taken[*port] = true
	}
	next, chosen := first, false
	for _, port := range all {
		if *port != 0 {
			continue
		}
		for ; taken[next] || !isPortFree(address, next); next++ {
			if next > first+1000 {
				return p, fmt.Errorf("choose ports: none free between %d and %d", first, next)
			}
		}
		*port, chosen = next, true
		next++
	}
	if !chosen {
		return p, nil
	}
	return p, writeJSON(l.portsFile(), p)
}

// isPortFree reports whether port is free on both address and 127.0.0.1.
func isPortFree(address string, port int) bool {
	return canListen("127.0.0.1", port) && canListen(address, port)
}

// isLocalAddress reports whether address belongs to this machine. Listening alone does not prove that,
// because it also succeeds on 0.0.0.0 and on broadcast addresses.
func isLocalAddress(address string) bool {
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

// writeFile is like [files.Write], but also creates the parent directories.
func writeFile(path string, text []byte, mode os.FileMode) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return files.Write(path, text, mode, files.KeepOwner)
}

func writeJSON(path string, value any) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return files.WriteJSON(path, value)
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
