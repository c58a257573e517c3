package preflight

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/genesis/internal/ports"
	"github.com/mesh-control/mesh/genesis/internal/servers"
	"github.com/mesh-control/mesh/internal/install/foundation"
	"github.com/mesh-control/mesh/internal/install/prerequisites"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

func (t Target) checkAddress() Check {
	ip := net.ParseIP(t.Address)
	if ip == nil {
		return Check{Level: Fail, Message: fmt.Sprintf("%q is not an IP address", t.Address), Fix: "pass an IPv4 address with --address"}
	}
	if ip.To4() == nil {
		return Check{Level: Fail, Message: t.Address + " is an IPv6 address, which is not supported", Fix: "pass an IPv4 address with --address"}
	}
	if check, moved := t.checkAddressChange(); moved {
		return check
	}
	if !ports.IsLocalAddress(t.Address) {
		return Check{
			Level: Fail, Message: fmt.Sprintf("%s is not an address of this machine", t.Address),
			Fix: "set --address to one listed by: ip address; if NAT maps " + t.Address + " to that one, also pass --public-address " + t.Address,
		}
	}
	if err := reconcile.CheckPublicAddress(t.PublicAddress); err != nil {
		return Check{Level: Fail, Message: err.Error(), Fix: "correct --public-address"}
	}
	if t.PublicAddress == "" {
		return okCheck("%s", t.Address)
	}
	if bridge, _ := foundation.BridgeAddress(); ip.IsLoopback() || t.Address == bridge {
		return Check{
			Level: Fail, Message: fmt.Sprintf("NAT cannot map %s to %s, which only this machine reaches", t.PublicAddress, t.Address),
			Fix: "set --address to that of the machine's network interface, as listed by: ip address",
		}
	}
	return okCheck("%s, public %s", t.Address, t.PublicAddress)
}

// checkAddressChange returns a failed check and true if the mesh is already running at an address other than
// t.Address. The change is refused because the running servers would keep listening on the old address.
func (t Target) checkAddressChange() (Check, bool) {
	existing, err := host.LoadConfig(t.Layout.Host().ConfigFile())
	if err != nil || existing.Address == "" {
		return Check{}, false
	}
	installed, repair := t.Layout.HandedOver(), "mesh-genesis repair --dir "+t.Layout.Dir
	switch {
	case installed && existing.Address != t.Address:
		return Check{
			Level: Fail, Message: fmt.Sprintf("the mesh in %s is installed at %s, not at %s", t.Layout.Dir, existing.Address, t.Address),
			Fix: "omit --address, or move the mesh with: " + repair + " --address " + t.Address,
		}, true
	case installed && !ports.IsLocalAddress(t.Address):
		return Check{Level: Fail, Message: "this machine has lost the mesh's address " + t.Address, Fix: "run: " + repair}, true
	case existing.Address == t.Address || host.Running(t.Layout.Host()) == 0:
		return Check{}, false
	}
	return Check{
		Level: Fail, Message: fmt.Sprintf("the mesh in %s is running at %s, not at %s", t.Layout.Dir, existing.Address, t.Address),
		Fix: "pass --address " + existing.Address + ", or omit --address",
	}, true
}

// checkPorts checks that no other program uses the ports that an earlier installer run chose. On a first run,
// it reports the lowest free port.
func (t Target) checkPorts(ctx context.Context) []Check {
	if !ports.IsLocalAddress(t.Address) {
		return nil // checkAddress reports the unusable address
	}
	recorded, err := ports.ReadByName(t.Layout)
	if !t.Layout.PortsAreFinal() {
		clear(recorded)
		err = nil
	}
	if err != nil {
		return []Check{{Level: Fail, Message: err.Error(), Fix: "if no server is running yet, remove the ports file to choose new ports"}}
	}
	var taken []Check
	for _, name := range slices.Sorted(maps.Keys(recorded)) {
		port := recorded[name]
		if port == 0 || ports.IsFreeFor(t.Containers, t.Address, port) {
			continue
		}
		pid, program := host.Listener(port)
		if t.ownsListener(ctx, pid, port) {
			continue
		}
		taken = append(taken, Check{
			Level: Fail, Message: fmt.Sprintf("port %d, this mesh's %s port, is in use by %s", port, name, describeProcess(pid, program)),
			Fix: "stop that process and retry",
		})
	}
	if len(taken) > 0 {
		return taken
	}
	if len(recorded) > 0 {
		return []Check{okCheck("ports from %d are free or used by this mesh", slices.Min(slices.Collect(maps.Values(recorded))))}
	}
	fixed := servers.FixedPorts(t.Containers, t.External)
	if t.Containers {
		fixed.Registry = prerequisites.RegistryPort // the recorded port is that of the temporary registry
	}
	for _, port := range fixed.All() {
		if *port != 0 && !ports.IsFreeFor(t.Containers, t.Address, *port) {
			pid, program := host.Listener(*port)
			taken = append(taken, Check{
				Level: Fail, Message: fmt.Sprintf("port %d, which a Mesh server needs, is in use by %s", *port, describeProcess(pid, program)),
				Fix: "stop that process, or keep it from listening on " + prerequisites.FixedPorts(t.Address)[*port],
			})
		}
	}
	if len(taken) > 0 {
		return taken
	}
	first := cmp.Or(t.Port, ports.DefaultFirst)
	for port := first; port < first+1000; port++ {
		if !ports.IsFree(t.Address, port) {
			continue
		}
		if port == first {
			return []Check{okCheck("free from %d", first)}
		}
		pid, program := host.Listener(first)
		return []Check{okCheck("free from %d; %d is in use by %s", port, first, describeProcess(pid, program))}
	}
	return []Check{{
		Level: Fail, Message: fmt.Sprintf("no free port between %d and %d", first, first+1000),
		Fix: "stop the processes that use them; list them with ss -lntp",
	}}
}

func describeProcess(pid int, program string) string {
	if pid == 0 {
		return "a process that this user cannot inspect"
	}
	return fmt.Sprintf("%s (process %d)", program, pid)
}

var containerID = regexp.MustCompile(`[0-9a-f]{64}`)

// ownsListener reports whether the process listening on port belongs to this installation: it was started
// with the installation's directory, or runs in one of this node's containers.
func (t Target) ownsListener(ctx context.Context, pid, port int) bool {
	for _, file := range []string{"cmdline", "environ"} {
		text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
		if strings.Contains(string(text), t.Layout.Dir+"/") {
			return true
		}
	}
	if t.Engine == "" {
		return false
	}
	e, err := engine.Open(t.Engine)
	if err != nil {
		return false
	}
	defer e.Close()
	container, publishes := e.Publishing(ctx, port)
	if !publishes {
		groups, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
		container.ID = string(containerID.Find(groups))
	}
	if container, err = e.Inspect(ctx, container.ID); err != nil { // Publishing returns no labels
		return false
	}
	return container.Labels[engine.LabelNode] == t.Node
}
