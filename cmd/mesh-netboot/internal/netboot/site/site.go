// Package site boots machines from the network, passes orders to their ramdisks and calls their BMCs.
//
// The host sends it the controller's commands through a Unix socket, and copies its status file into reports. Everything
// that a restart must not lose is in the directory: the table, the orders, the certificate and the images.
package site

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/netboot"
)

// Config configures a [Site].
type Config struct {
	Interface         string
	Dir               string
	BootDir           string
	HTTPPort, TLSPort int
	KernelArgs        string
	Log               *slog.Logger
}

// Site is the server that the module mesh-netboot runs.
type Site struct {
	Config
	certificate tls.Certificate
	opened      time.Time
	converting  sync.Mutex

	mu     sync.Mutex
	state  state
	status netboot.Status
	dirty  bool                 // status has changed since it was written
	polls  map[string]time.Time // the last poll of each ramdisk, by MAC
}

// state is what the controller has sent.
type state struct {
	Node   string        `json:"node"`
	Key    []byte        `json:"key"`
	Epoch  int64         `json:"epoch"`
	Table  netboot.Table `json:"table"`
	Digest string        `json:"digest"`
	Orders []storedOrder `json:"orders"`
}

// storedOrder is a signed order for a ramdisk.
type storedOrder struct {
	ID     string          `json:"id"`
	Target netboot.Target  `json:"target"`
	Body   json.RawMessage `json:"body"`
}

const (
	stateFile       = "state.json"
	certificateFile = "certificate.pem"
)

// Open loads a site's state.
func Open(config Config) (*Site, error) {
	s := &Site{Config: config, opened: time.Now(), polls: map[string]time.Time{}}
	if err := os.MkdirAll(s.path(imageDir), 0o700); err != nil {
		return nil, err
	}
	for name, into := range map[string]any{stateFile: &s.state, netboot.StatusFile: &s.status} {
		if err := files.ReadJSON(s.path(name), into); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("%w; delete the file, and the controller sends its content again", err)
		}
	}
	s.applyTable()
	if err := s.loadCertificate(); err != nil {
		return nil, fmt.Errorf("load the site's certificate: %w", err)
	}
	return s, s.writeStatus()
}

func (s *Site) path(elements ...string) string {
	return filepath.Join(append([]string{s.Dir}, elements...)...)
}

// loadCertificate reuses the certificate, because running ramdisks have pinned it.
func (s *Site) loadCertificate() error {
	text, err := os.ReadFile(s.path(certificateFile))
	if errors.Is(err, fs.ErrNotExist) {
		if text, err = newCertificate(); err == nil {
			err = files.Write(s.path(certificateFile), text, 0o600, files.Owner{})
		}
	}
	if err == nil {
		s.certificate, err = tls.X509KeyPair(text, text)
	}
	return err
}

func newCertificate() ([]byte, error) {
	ca, err := pki.NewCA(netboot.Module)
	if err != nil {
		return nil, err
	}
	certificate, key, err := ca.IssueUntilCAExpiry(netboot.Module, nil)
	return append(certificate, key...), err
}

// applyTable drops the reports of operations that have ended. The caller holds s.mu.
func (s *Site) applyTable() {
	machines := map[string]netboot.Machine{}
	for _, entry := range s.state.Table.Machines {
		if machines[entry.MAC] = s.status.Machines[entry.MAC]; machines[entry.MAC].Operation != entry.Operation {
			machines[entry.MAC] = netboot.Machine{Operation: entry.Operation}
		}
	}
	s.status.Version, s.status.Digest, s.status.Machines, s.dirty = s.state.Table.Version, s.state.Digest, machines, true
}

func (s *Site) writeStatus() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.dirty {
		return nil
	}
	err := files.WriteJSON(s.path(netboot.StatusFile), s.status)
	s.dirty = err != nil
	return err
}

// entry returns a machine's row of the table, or the zero value.
func (s state) entry(mac string) netboot.Entry {
	if i := slices.IndexFunc(s.Table.Machines, func(e netboot.Entry) bool { return e.MAC == mac }); i >= 0 {
		return s.Table.Machines[i]
	}
	return netboot.Entry{}
}

// mayBoot reports whether the site replies to a machine's firmware.
func (s *Site) mayBoot(mac string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Now().Before(s.state.entry(mac).BootUntil)
}

// discover records a machine that got no reply. When the list is full, the one that was seen longest ago is dropped.
func (s *Site) discover(mac, firmware string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	seen := netboot.Discovery{MAC: mac, Firmware: firmware, Seen: time.Now().UTC().Truncate(time.Minute)}
	if slices.ContainsFunc(s.status.Discovered, func(d netboot.Discovery) bool { return d.MAC == mac && d.Seen.Equal(seen.Seen) }) {
		return
	}
	list := append(slices.DeleteFunc(s.status.Discovered, func(d netboot.Discovery) bool {
		return d.MAC == mac || time.Since(d.Seen) > netboot.DiscoveryTTL
	}), seen)
	s.status.Discovered, s.dirty = list[max(0, len(list)-netboot.MaxDiscovered):], true
}

// isOwnMAC reports whether an address belongs to one of the site's interfaces.
func isOwnMAC(mac string) (bool, error) {
	interfaces, err := net.Interfaces()
	return slices.ContainsFunc(interfaces, func(i net.Interface) bool { return i.HardwareAddr.String() == mac }), err
}

// address returns the interface's present IPv4 address.
func (s *Site) address() (net.IP, error) {
	link, err := net.InterfaceByName(s.Interface)
	if err != nil {
		return nil, fmt.Errorf("this node has no interface %q; choose one with mesh assign mesh-netboot --set interface=NAME", s.Interface)
	}
	addresses, err := link.Addrs()
	if err != nil {
		return nil, fmt.Errorf("read the addresses of %s: %w", s.Interface, err)
	}
	for _, address := range addresses {
		if network, ok := address.(*net.IPNet); ok && network.IP.To4() != nil {
			return network.IP.To4(), nil
		}
	}
	return nil, fmt.Errorf("interface %s has no IPv4 address; give it one in the machines' network", s.Interface)
}
