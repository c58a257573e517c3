// Package portaccess tells a host which machines may reach the ports of a container.
//
// The controller writes two labels when it composes the container. A port that neither lists has no rules, so a deployed port
// closes with its module's next release, and not when the host is upgraded. Package firewall explains the rules.
package portaccess

import (
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// Each label holds a list such as "7700/tcp 10.0.0.5:53/udp".
const (
	labelInternal = "mesh.internal-ports"
	labelPublic   = "mesh.public-ports"
)

// Server is a port on the node. It converts to a firewall.Server, which package compose must not import.
type Server struct {
	Address netip.Addr // the zero value means all of the node's addresses
	Port    uint16
	UDP     bool
}

// Protocol returns "tcp" or "udp".
func (s Server) Protocol() string {
	if s.UDP {
		return "udp"
	}
	return "tcp"
}

// Ports are the ports of a container that other machines could reach. Nodes and allowed addresses reach all of them.
type Ports struct {
	Internal []Server // closed to all other machines
	Public   []Server // open as far as the node's firewall allows
}

// ServerOf returns the node's side of an expanded port.
func ServerOf(p schema.Port) Server {
	s := Server{Port: uint16(p.Published().Host), UDP: p.Protocol == "udp"}
	if address, err := netip.ParseAddr(p.Address); err == nil && !address.Unmap().IsUnspecified() {
		s.Address = address.Unmap()
	}
	return s
}

// Of reads a declared resource's labels.
func Of(r schema.Resource) Ports {
	return Ports{Internal: parse(r.Labels[labelInternal]), Public: parse(r.Labels[labelPublic])}
}

// Label returns a copy of labels that specifies exactly these ports.
func (p Ports) Label(labels map[string]string) map[string]string {
	labels = maps.Clone(labels)
	for name, servers := range map[string][]Server{labelInternal: p.Internal, labelPublic: p.Public} {
		if len(servers) == 0 {
			delete(labels, name)
			continue
		}
		if labels == nil {
			labels = map[string]string{}
		}
		labels[name] = Format(servers...)
	}
	return labels
}

// Format returns a list of servers as a label has it.
func Format(servers ...Server) string {
	var words []string
	for _, s := range servers {
		word := strconv.Itoa(int(s.Port))
		if s.Address.IsValid() {
			word = netip.AddrPortFrom(s.Address, s.Port).String()
		}
		words = append(words, word+"/"+s.Protocol())
	}
	return strings.Join(slices.Compact(words), " ")
}

func parse(list string) (servers []Server) {
	for word := range strings.FieldsSeq(list) {
		place, protocol, _ := strings.Cut(word, "/")
		if server, err := netip.ParseAddrPort(place); err == nil {
			servers = append(servers, Server{Address: server.Addr(), Port: server.Port(), UDP: protocol == "udp"})
		} else if port, err := strconv.ParseUint(place, 10, 16); err == nil {
			servers = append(servers, Server{Port: uint16(port), UDP: protocol == "udp"})
		}
	}
	return servers
}
