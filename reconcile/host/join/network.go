package join

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/internal/network/firewall"
	"github.com/mesh-control/mesh/internal/network/firewall/netfilter"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/host"
)

// route is the connection on which the machine found a controller.
type route struct {
	controller string // host:port
	local      string // this machine's IP address
}

// chooseAddresses returns a join request with the machine's addresses.
func (m Machine) chooseAddresses(token api.JoinToken, via route, existing host.Config) (api.NodeJoinIn, error) {
	in := api.NodeJoinIn{Address: cmp.Or(m.Address, existing.Address, via.local), PublicAddress: m.PublicAddress}
	if isForeign(in.Address) { // nothing could listen on it, so NAT must map it to this machine
		if m.PublicAddress != "" && m.Address != "" {
			return in, errorWithRemedy("omit --address, or set it to one listed by: ip address", "%s is not an address of this machine", m.Address)
		}
		if m.Address != "" {
			in.PublicAddress, in.Remote = m.Address, true
		}
		in.Address = via.local
	}
	controller, _ := netip.ParseAddrPort(via.controller)
	own, _ := netip.ParseAddr(in.Address)
	crossesNAT := own.IsPrivate() && controller.Addr().IsGlobalUnicast() && !controller.Addr().IsPrivate()
	in.Remote = in.Remote || slices.Contains(strings.Fields(token.Public), via.controller) || (in.PublicAddress != "" && crossesNAT)
	return in, nil
}

// isForeign reports whether address is an IP address that is not this machine's.
func isForeign(address string) bool {
	ip := net.ParseIP(address)
	if ip == nil {
		return false
	}
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: ip})
	if err == nil {
		listener.Close()
	}
	return errors.Is(err, syscall.EADDRNOTAVAIL)
}

// firewallRemedy says how to open ports on the machine of the controller.
func firewallRemedy(token api.JoinToken, ports ...string) string {
	var tcp []firewall.Port
	for _, port := range ports {
		if number, err := strconv.Atoi(port); err == nil {
			tcp = append(tcp, firewall.Port{Protocol: "tcp", Number: number})
		}
	}
	remedy := "allow TCP port " + strings.Join(ports, ", ") + " in any firewall in front of the controller's machine"
	if tool, chain, _ := strings.Cut(token.Firewall, " "); tool != "" {
		remedy += ", and run there: " + firewall.Status{Tool: tool, Chain: chain}.AllowPorts(tcp...)
	}
	return remedy
}

// explainUnreachable adds a remedy to the failure of all attempts to connect to a controller.
func explainUnreachable(token api.JoinToken, controller string, err error) error {
	_, port, _ := net.SplitHostPort(controller)
	remedy := firewallRemedy(token, append([]string{port}, strings.Fields(token.Ports)...)...)
	if address, _ := netip.ParseAddrPort(controller); token.Public == "" && address.Addr().IsPrivate() {
		remedy = "from another network, first run mesh node set-address NODE --public ADDRESS for the controller's node and invite again; otherwise " + remedy
	}
	return errorWithRemedy("check that this machine can reach that address, then run the same command again before "+
		token.Expires.Format(time.RFC3339)+"\n"+remedy, "cannot reach the controller of mesh %s: %v", token.Mesh, err)
}

// CheckServerPorts returns a warning if the machine cannot reach the broker or the registry, or else "". It is no error, because a server
// may only be restarting. Call it after [Joined.WaitForFirstReport]: the ports are closed until their host has admitted the new node.
func (j *Joined) CheckServerPorts(ctx context.Context) string {
	var closed []string
	dialer := net.Dialer{Timeout: connectTimeout}
	for port := range strings.FieldsSeq(j.token.Ports) {
		conn, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(j.server, port))
		if err != nil {
			closed = append(closed, port)
			continue
		}
		conn.Close()
	}
	if closed == nil || ctx.Err() != nil {
		return ""
	}
	return fmt.Sprintf("cannot reach the broker or registry at %s: %s", j.server, firewallRemedy(j.token, closed...))
}

// checkContainerPath returns a warning if the machine's firewall keeps its containers from its own servers, or else "".
func (m Machine) checkContainerPath(ctx context.Context, config host.Config) string {
	address, err := netip.ParseAddr(config.Address)
	if err != nil {
		return ""
	}
	status := netfilter.Read(ctx)
	if status == nil || address.IsLoopback() || config.Engine == "" {
		return ""
	}
	planned := firewall.PlannedServers(address)
	err = netfilter.ChainOf(m.Layout.State+" join").CheckContainerPath(ctx, planned[0])
	if !errors.Is(err, netfilter.ErrBlocked) {
		return ""
	}
	return fmt.Sprintf("%v, which databases and builds need; run: %s", netfilter.ErrBlocked, status.AllowContainers(planned...))
}
