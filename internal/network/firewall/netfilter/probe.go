package netfilter

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"runtime"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// probeTimeout allows for one lost SYN.
const probeTimeout = 2 * time.Second

// ErrBlocked means that the firewall separates containers from their machine.
var ErrBlocked = errors.New("the firewall blocks connections from containers to this machine")

// onDisposableThread calls f on a thread that ends with it, so f can change the thread's namespace.
func onDisposableThread(f func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		if unix.Gettid() == os.Getpid() { // /proc/self describes this thread, which never ends
			defer runtime.UnlockOSThread()
			done <- onDisposableThread(f)
			return
		}
		done <- f()
	}()
	return <-done
}

// connect uses the calling thread, because the address needs no lookup.
func connect(ctx context.Context, to netip.AddrPort) bool {
	conn, err := (&net.Dialer{Timeout: probeTimeout}).DialContext(ctx, "tcp", to.String())
	return err == nil && conn.Close() == nil
}

// BlockedFor reports whether this machine can connect to a server while the container with the given process cannot.
func BlockedFor(ctx context.Context, pid int, server netip.AddrPort) bool {
	namespace, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", pid))
	if err != nil {
		return false // the container has stopped
	}
	defer namespace.Close()
	if !connect(ctx, server) {
		return false
	}
	err = onDisposableThread(func() error {
		if err := unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET); err != nil || connect(ctx, server) {
			return err
		}
		return ErrBlocked
	})
	_, stopped := os.Stat(namespace.Name())
	return errors.Is(err, ErrBlocked) && stopped == nil && connect(ctx, server)
}

// CheckContainerPath tests whether containers will reach a free port of their machine once a host has added its rules. It needs no
// image, and leaves nothing behind. If the error is [ErrBlocked], [firewall.Status.AllowContainers] is the remedy. Any other
// error means that the path could not be tested.
func (c Chain) CheckContainerPath(ctx context.Context, server netip.AddrPort) (err error) {
	listener, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(server))
	if err != nil {
		return err
	}
	defer listener.Close()
	defer func() { err = errors.Join(err, c.Remove(context.WithoutCancel(ctx))) }()
	if err := c.Allow(ctx, []Destination{{Address: server.Addr(), Protocol: "tcp", Number: int(server.Port())}}); err != nil {
		return err
	}
	return onDefaultBridge(func() error {
		if connect(ctx, server) || ctx.Err() != nil {
			return ctx.Err()
		}
		return ErrBlocked
	})
}

// onDefaultBridge calls f in a new network namespace that is attached to Docker's bridge, as a container is.
func onDefaultBridge(f func() error) error {
	machine, err := netlink.NewHandle(unix.NETLINK_ROUTE) // stays in the machine's namespace
	if err != nil {
		return err
	}
	defer machine.Close()
	bridge, err := machine.LinkByName("docker0")
	if err != nil {
		return fmt.Errorf("find the bridge docker0: %w", err)
	}
	gateways, err := machine.AddrList(bridge, netlink.FAMILY_V4)
	if err != nil || len(gateways) == 0 {
		return errors.Join(errors.New("the bridge docker0 has no address"), err)
	}
	own := lastAddress(gateways[0].IPNet)
	return onDisposableThread(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("create a network namespace: %w", err)
		}
		namespace, err := os.Open("/proc/thread-self/ns/net")
		if err != nil {
			return err
		}
		defer namespace.Close()
		veth := netlink.NewVeth(netlink.NewLinkAttrs())
		veth.Name = fmt.Sprintf("veth%07x", rand.N(1<<28))
		veth.PeerName, veth.PeerNamespace = "eth0", netlink.NsFd(namespace.Fd())
		veth.MasterIndex, veth.Flags = bridge.Attrs().Index, net.FlagUp
		if err := machine.LinkAdd(veth); err != nil {
			return fmt.Errorf("attach an interface to docker0: %w", err)
		}
		defer func() { _ = machine.LinkDel(veth) }() // it also disappears with the namespace
		peer, err := netlink.LinkByName("eth0")
		if err == nil {
			err = errors.Join(netlink.AddrAdd(peer, &netlink.Addr{IPNet: own}), netlink.LinkSetUp(peer), netlink.RouteAdd(&netlink.Route{Gw: gateways[0].IP}))
		}
		if err != nil {
			return fmt.Errorf("configure a network namespace: %w", err)
		}
		if err := f(); !errors.Is(err, ErrBlocked) {
			return err
		}
		return f() // a bridge without other ports can take a second to start forwarding
	})
}

// lastAddress returns the address of a gateway's network that Docker would assign last.
func lastAddress(gateway *net.IPNet) *net.IPNet {
	own := binary.BigEndian.Uint32(gateway.IP.To4())
	last := (own | ^binary.BigEndian.Uint32(gateway.Mask[len(gateway.Mask)-net.IPv4len:])) - 1
	if last == own {
		last--
	}
	return &net.IPNet{IP: binary.BigEndian.AppendUint32(nil, last), Mask: gateway.Mask}
}
