package host

import (
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/network/firewall"
	"github.com/mesh-control/mesh/internal/network/firewall/netfilter"
	"github.com/mesh-control/mesh/internal/protocol/databasetool"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/admission"
	"github.com/mesh-control/mesh/schema"
)

const (
	// firewallInterval is how soon the host notices that a firewall was enabled or flushed.
	firewallInterval = 10 * time.Second
	// probeInterval applies while the firewall looks unchanged and blocks nothing.
	probeInterval = time.Minute
)

// firewallState lets containers through the machine's firewall, and watches it. Package firewall explains the design.
type firewallState struct {
	*environment
	node  *nodeState
	ports *portGuard

	status atomic.Pointer[firewall.Status] // nil if there is no firewall

	mu                sync.Mutex // serialises changes of the rules
	declared, allowed []netfilter.Destination
	warning           string // the last one logged
}

func (fw *firewallState) firewallChain() netfilter.Chain { return netfilter.ChainOf(fw.layout.State) }

// adaptsFirewall is false for a host that runs inside another program, such as a test.
func (e *environment) adaptsFirewall() bool { return e.engine != nil && e.cfg.Succession }

// wantedResources includes the versions that a rollback would start.
func (n *nodeState) wantedResources() []schema.Resource {
	var declared []schema.Resource
	if d := n.currentDeclaration(); d != nil {
		declared = d.Resources
	}
	return slices.Concat(declared, n.releases.allResources())
}

// containerDestinations returns the ports of this node that its containers are meant to reach. It leaves out a published
// port that isForeign, because its container has not bound it.
func containerDestinations(resources []schema.Resource, isForeign func(netfilter.Destination) bool) (all []netfilter.Destination) {
	add := func(address netip.Addr, protocol string, port int) {
		d := netfilter.Destination{Address: address, Protocol: protocol, Number: port}
		if !address.IsLoopback() && !address.Is6() && port > 0 && !slices.Contains(all, d) {
			all = append(all, d)
		}
	}
	for _, r := range resources {
		for _, p := range r.Ports {
			address, _ := netip.ParseAddr(p.Address) // empty means every address
			port := firewall.Port{Protocol: p.Published().Protocol, Number: p.Published().Host}
			if !address.IsLoopback() && !isForeign(netfilter.Destination{Address: address, Port: port}) {
				add(address, port.Protocol, port.Number)
			}
		}
		if len(r.Ports) > 0 && !slices.Contains(r.Networks, "host") {
			continue // its servers are among its ports
		}
		for _, server := range nodeServers(r) {
			add(server.Addr(), "tcp", int(server.Port()))
			if server.Port() == dnsPort {
				add(server.Addr(), "udp", dnsPort)
			}
		}
	}
	return all
}

const dnsPort = 53

// nodeServers returns the TCP servers of a resource that containers may use, and that tolerate a probe: the one that its health
// check connects to, a database provider's, and the catalogue's, from which builds download Go modules.
func nodeServers(r schema.Resource) (servers []netip.AddrPort) {
	var addresses []string
	if r.Health != nil && ownsPort(r, r.Health.TCP) {
		addresses = append(addresses, r.Health.TCP)
	}
	for _, p := range r.Ports {
		if r.Env[databasetool.Variable] != "" && p.Published().Protocol == "tcp" {
			addresses = append(addresses, net.JoinHostPort(p.Address, strconv.Itoa(p.Published().Host)))
		}
	}
	for i, arg := range r.Command {
		if i > 0 && r.Command[i-1] == "--serve" && schema.ModuleOf(r.ID) == "catalogue" && ownsPort(r, arg) {
			addresses = append(addresses, arg)
		}
	}
	for _, address := range addresses {
		if server, err := netip.ParseAddrPort(address); err == nil && server.Addr().Is4() && !server.Addr().IsLoopback() {
			servers = append(servers, server)
		}
	}
	return servers
}

// ownsPort reports whether a resource can be the server at address. A health check alone must not open another program's port.
func ownsPort(r schema.Resource, address string) bool {
	server, _ := netip.ParseAddrPort(address)
	return r.Type == schema.TypeService || slices.Contains(r.Networks, "host") ||
		slices.ContainsFunc(r.Ports, func(p schema.Port) bool { return p.Published().Host == int(server.Port()) })
}

// allowContainers updates the host's firewall rules. Unless verify is set, it does so only if the destinations have changed.
func (fw *firewallState) allowContainers(ctx context.Context, verify bool) {
	if !fw.adaptsFirewall() {
		return
	}
	fw.mu.Lock()
	defer fw.mu.Unlock()
	resources := fw.node.wantedResources()
	declared := containerDestinations(resources, func(netfilter.Destination) bool { return false })
	if !verify && slices.Equal(declared, fw.declared) {
		return
	}
	if fw.declared = declared; netfilter.Read(ctx) == nil {
		return
	}
	var err error
	if fw.cfg.LeaveFirewall {
		err = fw.firewallChain().Remove(ctx)
	} else {
		fw.allowed = containerDestinations(resources, func(d netfilter.Destination) bool { return !slices.Contains(fw.allowed, d) && fw.isForeignPort(ctx, d) })
		err = fw.firewallChain().Allow(ctx, fw.allowed)
	}
	if err == nil {
		fw.warning = ""
	} else if ctx.Err() == nil && err.Error() != fw.warning {
		fw.warning = err.Error()
		fw.log.Warn("failed to let containers reach this node", "error", err)
	}
}

// isForeignPort reports whether something other than this host's containers has bound a port.
func (fw *firewallState) isForeignPort(ctx context.Context, d netfilter.Destination) bool {
	if published, found := fw.engine.Publishing(ctx, d.Number); found {
		c, err := fw.engine.Inspect(ctx, published.ID)
		return err != nil || !c.Carries(fw.ownerLabels())
	}
	var socket io.Closer
	var err error
	if ip := net.IP(d.Address.AsSlice()); d.Protocol == "udp" {
		socket, err = net.ListenUDP("udp4", &net.UDPAddr{IP: ip, Port: d.Number})
	} else {
		socket, err = net.ListenTCP("tcp4", &net.TCPAddr{IP: ip, Port: d.Number})
	}
	if err == nil {
		socket.Close()
	}
	return errors.Is(err, syscall.EADDRINUSE)
}

// watchFirewall maintains the host's rules and the firewall's status until ctx is done.
func (fw *firewallState) watchFirewall(ctx context.Context) {
	var probed, engineRulesSeen time.Time
	for running := fw.cfg.Succession; running; running = backoff.Sleep(ctx, firewallInterval) {
		fw.allowContainers(ctx, true)
		fw.ports.guardPorts(ctx, true)
		status := netfilter.Read(ctx)
		if time.Since(engineRulesSeen) >= probeInterval {
			if fw.engine != nil && netfilter.EngineRulesLost(ctx) && len(fw.findBridgedContainers(ctx)) > 0 {
				status = netfilter.WithLostEngineRules(status)
			} else {
				engineRulesSeen = time.Now()
			}
		}
		if ports := fw.ports.forNodes.Load(); status != nil && ports != nil {
			status.ForNodes = *ports
		}
		if status != nil && (!reflect.DeepEqual(status, fw.status.Load()) || time.Since(probed) >= probeInterval) {
			status.Blocked, probed = fw.findBlockedServers(ctx), time.Now()
		}
		if ctx.Err() == nil && !reflect.DeepEqual(status, fw.status.Swap(status)) {
			trySignal(fw.reportDue)
		}
	}
}

// findBridgedContainers returns the process IDs of a container on the default bridge, and of one on another network.
func (fw *firewallState) findBridgedContainers(ctx context.Context) []int {
	if fw.engine == nil {
		return nil
	}
	containers, _ := fw.engine.List(ctx, fw.ownerLabels()) // an update reports an engine that is down
	clients := map[bool]int{}
	for _, c := range containers {
		if c.Running() && c.PID != 0 && !c.IsJob() && c.IsBridged() {
			clients[engine.BuiltIn(c.Networks[0])] = c.PID
		}
	}
	return slices.Collect(maps.Values(clients))
}

// findBlockedServers connects to the node's servers from its containers.
func (fw *firewallState) findBlockedServers(ctx context.Context) (blocked []string) {
	clients := fw.findBridgedContainers(ctx)
	servers := map[netip.AddrPort]bool{}
	for _, r := range fw.node.wantedResources() {
		for _, server := range nodeServers(r) {
			servers[server] = true
		}
	}
	var mu sync.Mutex
	var probing sync.WaitGroup
	for server := range servers {
		for _, pid := range clients {
			probing.Go(func() {
				if netfilter.BlockedFor(ctx, pid, server) {
					mu.Lock()
					defer mu.Unlock()
					blocked = append(blocked, server.String())
				}
			})
		}
	}
	probing.Wait()
	slices.Sort(blocked)
	return slices.Compact(blocked)
}

func (fw *firewallState) reportFirewall(r *schema.Report) {
	if status := fw.ports.status.Load(); status != nil {
		setInventory(r, admission.InventoryKey, status)
	}
	if status := fw.status.Load(); status != nil {
		setInventory(r, firewall.InventoryKey, status)
	}
}

// updateFirewall adapts the rules to the declared ports, before anything listens on them.
func (fw *firewallState) updateFirewall(ctx context.Context) {
	fw.ports.guardPorts(ctx, false)
	fw.allowContainers(ctx, false)
}
