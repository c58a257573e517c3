package streams

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

// portOwner is a container or service. Its dial connects only to a port of that owner.
type portOwner interface {
	dial(ctx context.Context, port uint16) (*net.TCPConn, error)
}

var (
	loopback4 = netip.AddrFrom4([4]byte{127, 0, 0, 1})
	loopback6 = netip.IPv6Loopback()
)

type containerPorts struct {
	engine.Container
	addresses []string // one for each network that the node can reach
}

func (c containerPorts) dial(ctx context.Context, port uint16) (*net.TCPConn, error) {
	addresses := make([]netip.Addr, len(c.addresses))
	for i, address := range c.addresses {
		addresses[i], _ = netip.ParseAddr(address) // the engine client has formatted it
	}
	if slices.ContainsFunc(addresses, netip.Addr.IsLoopback) {
		return dialSharedNetwork(ctx, c.Resource(), port, func(pid int) bool { return engine.InContainer(pid, c.ID) })
	}
	// Prefer the container's own network namespace, which includes the ports that listen only on its loopback address.
	if conn, entered, err := c.dialInside(ctx, port, append([]netip.Addr{loopback4, loopback6}, addresses...)...); entered {
		return conn, err
	}
	if len(addresses) == 0 {
		return nil, fmt.Errorf("cannot connect to %s: it has no address, and the host cannot enter its network without root", c.Resource())
	}
	return dialFirst(ctx, c.Resource(), port, addresses...)
}

// dialInside connects from the container's network namespace. entered is false if the host cannot enter it.
func (c containerPorts) dialInside(ctx context.Context, port uint16, addresses ...netip.Addr) (conn *net.TCPConn, entered bool, err error) {
	entered = inNetworkOf(c.Container, func() { conn, err = dialFirst(ctx, c.Resource(), port, addresses...) })
	return conn, entered, err
}

// inNetworkOf calls dial in the container's own network namespace, if the host can enter it.
func inNetworkOf(c engine.Container, dial func()) (entered bool) {
	namespace, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", c.PID))
	if err != nil {
		return false
	}
	defer namespace.Close()
	if !engine.InContainer(c.PID, c.ID) || isHostNetwork(namespace) {
		return false
	}
	runOnDisposableThread(func() {
		if entered = unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET) == nil; entered {
			dial()
		}
	})
	return entered
}

// isHostNetwork reports whether namespace may be the node's own, whose ports belong to many owners.
func isHostNetwork(namespace *os.File) bool {
	theirs, err := namespace.Stat()
	ours, oursErr := os.Stat("/proc/self/ns/net")
	return err != nil || oursErr != nil || os.SameFile(theirs, ours)
}

// runOnDisposableThread calls f on a thread that the runtime ends afterwards, so that f may change the thread's state.
func runOnDisposableThread(f func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread()
		if unix.Gettid() != os.Getpid() {
			f()
			return
		}
		// The main thread never ends, and /proc/self describes it. Keep it busy while another thread does the work.
		defer runtime.UnlockOSThread()
		runOnDisposableThread(f)
	}()
	<-done
}

type servicePorts struct {
	resource string
	pid      int
}

// dial treats the processes of the service's session as the service. The supervisor starts each in a new session.
func (s servicePorts) dial(ctx context.Context, port uint16) (*net.TCPConn, error) {
	return dialSharedNetwork(ctx, s.resource, port, func(pid int) bool {
		session, err := unix.Getsid(pid)
		return err == nil && session == s.pid
	})
}

// dialSharedNetwork connects to a port on the node's own network, if one of the resource's processes listens on it.
func dialSharedNetwork(ctx context.Context, resource string, port uint16, isMember func(pid int) bool) (*net.TCPConn, error) {
	listeners := slices.DeleteFunc(readListeners("/proc"), func(l listener) bool { return l.port != port })
	addresses := ownedAddresses(listeners, socketsOf(isMember))
	if len(addresses) == 0 {
		return nil, command.Refuse(command.Refused, "no process of %s listens on port %d", resource, port)
	}
	return dialFirst(ctx, resource, port, addresses...)
}

// ownedAddresses returns the addresses at which a connection reaches one of the owned sockets and no other.
func ownedAddresses(listeners []listener, owned map[string]bool) (addresses []netip.Addr) {
	for _, l := range listeners {
		if !owned[l.socket] {
			continue
		}
		for _, address := range l.reachableAt() {
			rival := func(other listener) bool { return !owned[other.socket] && other.accepts(address) }
			if !slices.ContainsFunc(listeners, rival) {
				addresses = append(addresses, address)
			}
		}
	}
	return addresses
}

// dialFirst tries each address in turn, and returns the first error if all fail. The sockets are created on the
// calling goroutine's thread.
func dialFirst(ctx context.Context, resource string, port uint16, addresses ...netip.Addr) (*net.TCPConn, error) {
	var first error
	for _, address := range addresses {
		conn, err := (&net.Dialer{Timeout: dialTimeout}).DialTCP(ctx, "tcp", netip.AddrPort{}, netip.AddrPortFrom(address, port))
		if err == nil {
			return conn, nil
		}
		if first == nil {
			first = err
		}
	}
	return nil, fmt.Errorf("connect to port %d of %s: %w", port, resource, first)
}
