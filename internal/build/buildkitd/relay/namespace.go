package relay

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Address is the local IP address in every network namespace that the relay serves. The relay answers DNS
// queries there. 192.0.0.8 is the reserved "IPv4 dummy address", so it cannot conflict with a real server.
const Address = "192.0.0.8"

// Lock the main goroutine to the main thread, so that inNamespace never runs on that thread. /proc/PID/ns
// reports the main thread's namespaces, which must not change.
func init() { runtime.LockOSThread() }

// inNamespace calls f in a network namespace. Sockets that f opens stay in that namespace.
func inNamespace(namespace *os.File, f func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // never unlock: Go then discards this thread instead of reusing it in the wrong namespace
		if err := unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET); err != nil {
			done <- fmt.Errorf("enter network namespace: %w", err)
			return
		}
		done <- f()
	}()
	return <-done
}

// setDefaultRouteToLoopback adds [Address] to the loopback interface of the current network namespace, and makes that
// interface the default route.
func setDefaultRouteToLoopback() error {
	lo, err := netlink.LinkByName("lo")
	if err != nil {
		return err
	}
	address := net.ParseIP(Address).To4()
	everywhere := &net.IPNet{IP: net.IPv4zero, Mask: net.CIDRMask(0, 32)}
	return errors.Join(
		netlink.LinkSetUp(lo),
		netlink.AddrAdd(lo, &netlink.Addr{IPNet: netlink.NewIPNet(address)}),
		netlink.RouteAdd(&netlink.Route{LinkIndex: lo.Attrs().Index, Dst: everywhere, Src: address, Scope: netlink.SCOPE_LINK}),
	)
}

// redirectTCP sends the current namespace's outbound connections to a port on its loopback interface:
//
//	meta l4proto tcp ip daddr != 127.0.0.0/8 ip daddr != Address redirect to :port
func redirectTCP(port uint16) error {
	const destinationOffset = 16 // byte offset of the destination address in the IPv4 header
	conn, err := nftables.New()
	if err != nil {
		return err
	}
	table := conn.AddTable(&nftables.Table{Family: nftables.TableFamilyIPv4, Name: "mesh"})
	chain := conn.AddChain(&nftables.Chain{
		Name: "output", Table: table, Type: nftables.ChainTypeNAT, Hooknum: nftables.ChainHookOutput, Priority: nftables.ChainPriorityNATDest,
	})
	conn.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: []expr.Any{
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{unix.IPPROTO_TCP}},
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: destinationOffset, Len: net.IPv4len},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: []byte{127}},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: net.ParseIP(Address).To4()},
		&expr.Immediate{Register: 1, Data: binary.BigEndian.AppendUint16(nil, port)},
		&expr.Redir{RegisterProtoMin: 1},
	}})
	if err := conn.Flush(); err != nil {
		return fmt.Errorf("add the nftables rule that redirects build traffic to the relay (the kernel needs nf_tables and nft_redir): %w", err)
	}
	return nil
}

// originalDestination returns the address that a client dialled, before any redirection.
func originalDestination(conn *net.TCPConn) (netip.AddrPort, error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return netip.AddrPort{}, err
	}
	// SO_ORIGINAL_DST returns a sockaddr_in. x/sys has no getsockopt wrapper for that type, so use the one
	// for IPv6Mreq, which is large enough.
	var value *unix.IPv6Mreq
	controlErr := raw.Control(func(fd uintptr) { value, err = unix.GetsockoptIPv6Mreq(int(fd), unix.SOL_IP, unix.SO_ORIGINAL_DST) })
	if err := errors.Join(controlErr, err); err != nil {
		return netip.AddrPort{}, err
	}
	sockaddr := value.Multiaddr
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte(sockaddr[4:8])), binary.BigEndian.Uint16(sockaddr[2:4])), nil
}
