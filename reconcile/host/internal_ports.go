package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"net/url"
	"os"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/network/firewall"
	"github.com/mesh-control/mesh/internal/network/firewall/netfilter"
	"github.com/mesh-control/mesh/internal/protocol/databasetool"
	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/internal/bootguard"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/admission"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/portaccess"
	"github.com/mesh-control/mesh/schema"
)

// policyFile holds the last [admission.Policy].
const policyFile = "admission.json"

// portGuard maintains the rules that close the node's internal ports, and apply its firewall to the public ones. Package firewall explains the design.
type portGuard struct {
	*environment
	firewall *firewallState
	node     *nodeState

	policy   atomic.Pointer[admission.Policy] // nil until a controller has sent one
	status   atomic.Pointer[admission.Status]
	forNodes atomic.Pointer[[]int] // see [firewall.Status.ForNodes]
	rejected atomic.Bool           // the controller does not accept the node's identity

	mu          sync.Mutex        // serialises changes of the rules
	servers     []firewall.Server // internal
	public      []firewall.Server
	mirrorErr   error           // of the last attempt to apply the machine's firewall to the public ports
	saved       *firewall.Guard // for the next boot
	savedPolicy *admission.Policy
}

// publicPorts are never closed as those of a server, and as those of an application only while nothing else listens on them.
var publicPorts = []uint16{22, 80, 443}

// internalServers returns the servers that only the mesh needs. It leaves out a published port that isForeign.
func internalServers(resources []schema.Resource, node netip.Addr, isForeign func(firewall.Server) bool) (servers []firewall.Server) {
	add := func(address netip.Addr, port uint16, published bool) {
		s := firewall.Server{Address: address.Unmap(), Port: port}
		if s.Address.IsUnspecified() {
			s.Address = netip.Addr{}
		}
		isWanted := port != 0 && !address.IsLoopback() && !slices.Contains(publicPorts, port) && !slices.Contains(servers, s)
		if isWanted && (!published || !isForeign(s)) {
			servers = append(servers, s)
		}
	}
	for _, r := range resources {
		switch module := schema.ModuleOf(r.ID); {
		case module == "foundation" && r.Health != nil:
			checked, _ := netip.ParseAddrPort(r.Health.TCP) // on loopback, but the server also listens on the node's address
			add(node, checked.Port(), false)
		case module == "catalogue":
			for _, server := range nodeServers(r) {
				add(server.Addr(), server.Port(), false)
			}
		case ownmodules.InternalPorts.Includes(module), r.Env[databasetool.Variable] != "":
			for _, p := range r.Ports {
				if address, _ := netip.ParseAddr(p.Address); p.Published().Protocol == "tcp" {
					add(address, uint16(p.Published().Host), true)
				}
			}
		}
	}
	return sortServers(servers)
}

// applicationPorts returns the ports that the resources' labels list. It leaves out an internal one that isForeign.
func applicationPorts(resources []schema.Resource, isForeign func(firewall.Server) bool) (internal, public []firewall.Server) {
	for _, r := range resources {
		ports := portaccess.Of(r)
		for _, port := range ports.Public {
			public = append(public, firewall.Server(port))
		}
		for _, port := range ports.Internal {
			s := firewall.Server(port)
			// On the node's network, the container's own server looks like any other program.
			isOwn := slices.Contains(r.Networks, "host") && !isSSHOrIngress(s)
			if isOwn || !isForeign(s) {
				internal = append(internal, s)
			}
		}
	}
	return sortServers(internal), sortServers(public)
}

func isSSHOrIngress(s firewall.Server) bool { return !s.UDP && slices.Contains(publicPorts, s.Port) }

// sortServers also removes duplicates.
func sortServers(servers []firewall.Server) []firewall.Server {
	slices.SortFunc(servers, func(a, b firewall.Server) int {
		return cmp.Or(cmp.Compare(a.Port, b.Port), a.Address.Compare(b.Address), cmp.Compare(a.Protocol(), b.Protocol()))
	})
	return slices.Compact(servers)
}

// controllerServers returns the controller, if the node runs one.
func controllerServers(resources []schema.Resource, node netip.Addr) (servers []firewall.Server) {
	for _, r := range resources {
		if schema.ModuleOf(r.ID) != "controller" || r.Health == nil {
			continue
		}
		if check, err := url.Parse(r.Health.HTTP); err == nil {
			if server, err := netip.ParseAddrPort(check.Host); err == nil {
				servers = append(servers, firewall.Server{Address: node, Port: server.Port()})
			}
		}
	}
	return slices.Compact(servers)
}

func destinationOf(s firewall.Server) netfilter.Destination {
	return netfilter.Destination{Address: s.Address, Protocol: s.Protocol(), Number: int(s.Port)}
}

func (l Layout) nodesChain() netfilter.Chain { return netfilter.ChainOf(l.State + " nodes") }

// OpenInternalPorts removes a host's rules for its internal ports, until a controller sends them again. The host may be running.
func OpenInternalPorts(ctx context.Context, l Layout) error {
	return errors.Join(os.RemoveAll(l.statePath(policyFile)), os.RemoveAll(l.statePath(firewall.StartClosedFile)),
		netfilter.RemoveGuard(ctx, l.State), l.removeUnusedBootGuard(), l.nodesChain().Remove(ctx))
}

// loadPortGuard restores the stored rules, in case nothing has done so during the boot.
func (pg *portGuard) loadPortGuard(ctx context.Context) {
	if !pg.cfg.Succession {
		return
	}
	var policy admission.Policy
	if err := files.ReadJSON(pg.layout.statePath(policyFile), &policy); err == nil {
		pg.savedPolicy = &policy
		pg.policy.Store(&policy)
	} else if !errors.Is(err, fs.ErrNotExist) {
		pg.log.Warn("failed to read the admitted addresses; the controller will send them again", "error", err)
	}
	guard, err := netfilter.RestoreGuard(ctx, pg.layout.State)
	if err != nil {
		pg.log.Warn("failed to restore the rules for the internal ports", "error", err)
	}
	pg.servers = guard.Servers
	pg.public = guard.Public
	if pg.savedPolicy == nil && len(guard.Admitted) > 0 {
		pg.policy.Store(&admission.Policy{Closed: true, Admitted: guard.Admitted})
	}
}

// handleAdmission applies a policy from the controller.
func (pg *portGuard) handleAdmission(ctx context.Context, order command.Order) (any, error) {
	var policy admission.Policy
	if err := command.Decode(order.Payload, &policy); err != nil {
		return nil, err
	}
	pg.mu.Lock()
	if current := pg.policy.Load(); current == nil || current.Version <= policy.Version {
		pg.policy.Store(&policy)
	}
	pg.mu.Unlock()
	pg.guardPorts(ctx, true)
	return nil, nil
}

// guardPorts brings the rules for the internal ports up to date. Unless verify is set, it runs iptables only if the servers have changed.
func (pg *portGuard) guardPorts(ctx context.Context, verify bool) {
	if !pg.cfg.Succession { // the host runs inside another program, such as a test
		return
	}
	pg.mu.Lock()
	defer pg.mu.Unlock()
	if err := pg.layout.enforceIsolation(); err != nil {
		pg.log.Error("failed to renew the isolation of the rehearsal", "error", err)
	}
	// The kernel interrupts a listing when a container starts.
	interfaces, err := netfilter.ReadInterfaces()
	for tries := 0; err != nil && tries < 5 && backoff.Sleep(ctx, 20*time.Millisecond); tries++ {
		interfaces, err = netfilter.ReadInterfaces()
	}
	if err != nil {
		pg.log.Warn("failed to update the rules for the internal ports", "error", err)
		return
	}
	node, _ := netip.ParseAddr(pg.cfg.Address)
	resources, previous := pg.node.wantedResources(), pg.servers
	isLocalOnly := func(s firewall.Server) bool { return interfaces.IsLocalOnly(s.Address) }
	isForeign := func(s firewall.Server) bool {
		isKnown := slices.Contains(previous, s) && !isSSHOrIngress(s)
		return !isLocalOnly(s) && !isKnown && (pg.engine == nil || pg.firewall.isForeignPort(ctx, destinationOf(s)))
	}
	private, public := applicationPorts(resources, isForeign)
	private = slices.DeleteFunc(private, isLocalOnly)
	public = slices.DeleteFunc(public, isLocalOnly)
	pg.servers = sortServers(slices.DeleteFunc(slices.Concat(internalServers(resources, node, isForeign), private), isLocalOnly))
	if pg.node.currentDeclaration() == nil { // it may be damaged while the servers run
		pg.servers = previous
		public = pg.public
	}
	forNodes := slices.DeleteFunc(slices.Concat(pg.servers, controllerServers(resources, node)), isLocalOnly)

	policy := pg.currentPolicy()
	guard := firewall.Guard{Servers: pg.servers, Public: public, Admitted: policy.Admitted, ForeignBridges: interfaces.ForeignBridges}
	if !policy.Closed { // the policy opens only Mesh's servers
		guard.Servers = private
	}
	err = pg.enforceGuard(ctx, guard, verify)
	if verify || !slices.Equal(previous, pg.servers) {
		pg.allowNodes(ctx, policy.Admitted, forNodes)
	}
	status := admission.Status{Version: policy.Version, Digest: policy.Digest(), Serves: len(forNodes)+len(guard.Public) > 0}
	if status.LocalOnly = !status.Serves && (!node.IsValid() || interfaces.IsLocalOnly(node)); !status.LocalOnly {
		status.Addresses = interfaces.Outer[:min(len(interfaces.Outer), admission.MaxAddresses)]
	}
	for _, s := range pg.servers {
		if policy.Closed || !slices.Contains(private, s) { // the controller reports them as open otherwise
			status.Ports = slices.Compact(append(status.Ports, s.Port))
		}
	}
	pg.setAdmissionStatus(status, errors.Join(err, pg.mirrorErr, pg.savePolicy()))
}

func (pg *portGuard) currentPolicy() admission.Policy {
	if _, err := os.Stat(pg.layout.statePath(policyFile)); errors.Is(err, fs.ErrNotExist) { // as after OpenInternalPorts
		pg.policy.CompareAndSwap(pg.savedPolicy, nil)
		if pg.savedPolicy != nil {
			pg.savedPolicy, pg.saved = nil, nil
		}
	}
	if policy := pg.policy.Load(); policy != nil {
		return *policy
	}
	_, err := os.Stat(pg.layout.statePath(firewall.StartClosedFile))
	return admission.Policy{Closed: err == nil}
}

func (pg *portGuard) setAdmissionStatus(status admission.Status, problem error) {
	if pathErr, found := errors.AsType[*fs.PathError](problem); found {
		problem = fmt.Errorf("save the rules for the next boot: %w", pathErr.Err) // a temporary file's name would change every report
	}
	if problem != nil {
		status.Problem = problem.Error()
	}
	if reflect.DeepEqual(&status, pg.status.Swap(&status)) {
		return
	}
	if problem != nil {
		pg.log.Warn("the internal ports may be open", "error", problem)
	}
	trySignal(pg.reportDue)
}

// enforceGuard changes the rules before it saves them, so that a full disk does not delay them.
func (pg *portGuard) enforceGuard(ctx context.Context, guard firewall.Guard, verify bool) error {
	if pg.cfg.LeaveFirewall && len(guard.Servers) > 0 {
		return errors.Join(errors.New("leaveFirewall is set in the host's configuration"), pg.removeGuard(ctx))
	}
	if pg.cfg.LeaveFirewall {
		return pg.removeGuard(ctx)
	}
	if !slices.Equal(guard.Public, pg.public) || (verify && len(guard.Public) > 0) || pg.mirrorErr != nil {
		pg.public = guard.Public
		pg.mirrorErr = netfilter.MirrorOf(pg.layout.State).Enforce(ctx, guard)
	}
	if len(guard.Servers)+len(guard.Public) == 0 {
		return pg.removeGuard(ctx)
	}
	if err := netfilter.GuardTableOf(pg.layout.State).Enforce(guard); err != nil {
		return err
	}
	if reflect.DeepEqual(&guard, pg.saved) {
		return nil
	}
	if err := errors.Join(netfilter.SaveGuard(pg.layout.State, guard), bootguard.Install(pg.layout.Root)); err != nil {
		return err
	}
	pg.saved = &guard
	return nil
}

func (pg *portGuard) removeGuard(ctx context.Context) error {
	pg.saved = nil
	err := netfilter.RemoveGuard(ctx, pg.layout.State)
	return errors.Join(err, pg.layout.removeUnusedBootGuard())
}

func (pg *portGuard) savePolicy() error {
	policy := pg.policy.Load()
	if policy == pg.savedPolicy {
		return nil
	}
	if err := files.WriteJSON(pg.layout.statePath(policyFile), policy); err != nil {
		return err
	}
	pg.savedPolicy = policy
	return os.RemoveAll(pg.layout.statePath(firewall.StartClosedFile))
}

// allowNodes lets the admitted machines through a default-deny firewall. If that fails, mesh doctor prints the rules to add.
func (pg *portGuard) allowNodes(ctx context.Context, admitted []netip.Prefix, servers []firewall.Server) {
	var ports []int
	var err error
	if len(admitted) > 0 && !pg.cfg.LeaveFirewall {
		var destinations []netfilter.Destination
		for _, s := range servers {
			destinations = append(destinations, destinationOf(s))
			if !s.UDP {
				ports = append(ports, int(s.Port))
			}
		}
		err = pg.layout.nodesChain().AllowFrom(ctx, admitted, destinations)
	} else if previous := pg.forNodes.Load(); previous == nil || *previous != nil {
		err = pg.layout.nodesChain().Remove(ctx)
	}
	if err != nil {
		pg.log.Warn("failed to let other nodes through the firewall", "error", err)
		pg.forNodes.Store(nil)
		return
	}
	pg.forNodes.Store(&ports)
}
