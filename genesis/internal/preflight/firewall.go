package preflight

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"strings"

	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/genesis/internal/ports"
	"github.com/mesh-control/mesh/genesis/internal/servers"
	"github.com/mesh-control/mesh/internal/network/firewall"
	"github.com/mesh-control/mesh/internal/network/firewall/netfilter"
)

// InstallerChain holds the firewall rules that an installer needs while it runs.
func InstallerChain(l layout.Layout) netfilter.Chain { return netfilter.ChainOf(l.Dir + " installer") }

// checkFirewall tests the path from containers to the machine, and lists the ports that other machines cannot reach.
func (t Target) checkFirewall(ctx context.Context) []Check {
	status := netfilter.Read(ctx)
	address, err := netip.ParseAddr(t.Address)
	if status == nil || err != nil || address.IsLoopback() || !ports.IsLocalAddress(t.Address) {
		return nil
	}
	p, err := ports.Plan(t.Layout, t.Address, cmp.Or(t.Port, ports.DefaultFirst), servers.FixedPorts(t.Containers, t.External))
	if err != nil {
		return nil // checkPorts reports it
	}
	var checks []Check
	if ports.IsFree(t.Address, p.Git) { // once the git server runs, the host tests the path
		planned := firewall.PlannedServers(address, uint16(p.Git))
		chain := netfilter.ChainOf(t.Layout.Dir + " preflight") // an installer may be using its own
		checks = append(checks, describeContainerPath(*status, planned, chain.CheckContainerPath(ctx, planned[0])))
	}
	return append(checks, t.checkPortsForOtherMachines(*status, p)...)
}

func describeContainerPath(status firewall.Status, planned []netip.AddrPort, err error) Check {
	switch {
	case errors.Is(err, netfilter.ErrBlocked):
		return Check{Level: Fail, Message: netfilter.ErrBlocked.Error() + ", which databases and builds need", Fix: "run: " + status.AllowContainers(planned...)}
	case err != nil:
		return Check{
			Level: Warn, Message: "cannot test whether containers reach this machine: " + err.Error(),
			Fix: "run mesh doctor after the installation; if they do not, run: " + status.AllowContainers(planned...),
		}
	}
	return okCheck("%s: containers will reach the mesh's ports", status.Tool)
}

// checkPortsForOtherMachines leaves out the ports that the engine publishes, because the host lets nodes through to those.
func (t Target) checkPortsForOtherMachines(status firewall.Status, p ports.Set) []Check {
	needed := []int{p.Controller}
	if !t.Containers {
		needed = append(needed, p.Broker, p.Registry)
	}
	var closed []firewall.Port
	var names []string
	for _, number := range needed {
		port := firewall.Port{Protocol: "tcp", Number: number}
		if status.Refuses(port) || status.Tool == firewall.NFTables || status.Tool == firewall.Firewalld {
			closed, names = append(closed, port), append(names, port.String())
		}
	}
	if closed == nil {
		return nil
	}
	return []Check{{
		Level: Warn, Message: "other nodes and remote operators need " + strings.Join(names, ", ") + ", and the firewall refuses connections by default",
		Fix: "nothing for a single machine or with mesh setup; otherwise run: " + status.AllowPorts(closed...),
	}}
}
