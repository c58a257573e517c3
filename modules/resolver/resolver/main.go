package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/miekg/dns"
	"github.com/vishvananda/netlink"
)

type options struct {
	node, nodes, address, hosts, upstream string
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	var o options
	flag.StringVar(&o.node, "node", "", "this node's name")
	flag.StringVar(&o.nodes, "nodes", "", "JSON file that lists the mesh's nodes and their addresses")
	flag.StringVar(&o.address, "address", "", "IP address on which to serve DNS (port 53); it is added to the loopback interface")
	flag.StringVar(&o.hosts, "hosts", "", "hosts file to add the node names to; empty to disable")
	flag.StringVar(&o.upstream, "resolv-conf", "/etc/resolv.conf", "file that lists the upstream name servers")
	flag.Parse()
	if o.node == "" || o.nodes == "" || o.address == "" || flag.NArg() > 0 {
		fmt.Fprintln(os.Stderr, "resolver: --node, --nodes and --address are required, and positional arguments are not allowed")
		os.Exit(2)
	}
	if err := serve(ctx, o, slog.New(slog.NewJSONHandler(os.Stderr, nil))); err != nil {
		fmt.Fprintln(os.Stderr, "resolver:", err)
		os.Exit(1)
	}
}

// serve answers DNS queries until ctx is done, then removes the /etc/hosts entries and loopback address that
// it added.
//
// If serve fails, it leaves both in place. They may still be needed, by this resolver after its restart or by
// another resolver.
func serve(ctx context.Context, o options, log *slog.Logger) error {
	remove, err := addLoopbackAddress(o.address)
	if err != nil {
		return err
	}
	z := &zone{forward: newForwarder(o.upstream, o.address)}
	address := net.JoinHostPort(o.address, "53")
	packets, err := net.ListenPacket("udp", address)
	if err != nil {
		return err
	}
	defer packets.Close()
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	defer listener.Close()
	failed := make(chan error, 2)
	for _, server := range []*dns.Server{{PacketConn: packets, Handler: z}, {Listener: listener, Handler: z}} {
		go func() { failed <- server.ActivateAndServe() }()
		defer func() { _ = server.Shutdown() }()
	}
	if err := watchNodeList(ctx, o, z, failed, log); err != nil {
		return err
	}
	if o.hosts != "" {
		if err := updateHostsFile(o.hosts, nil); err != nil {
			log.Error("failed to remove node names from the hosts file", "error", err)
		}
	}
	remove()
	return nil
}

// watchNodeList polls the node list every second and updates the zone and the hosts file. It also restores
// the hosts entries if another program overwrites them.
func watchNodeList(ctx context.Context, o options, z *zone, failed <-chan error, log *slog.Logger) error {
	var before []byte
	lastLogged := ""
	for {
		text, err := os.ReadFile(o.nodes)
		if err == nil && !bytes.Equal(text, before) {
			if err = z.loadNodes(text, o.node); err == nil {
				before = text
				log.Info("node list loaded", "node", o.node, "nodes", len(z.nodeAddresses()))
			}
		}
		if names := z.nodeAddresses(); len(names) > 0 && o.hosts != "" {
			err = errors.Join(err, updateHostsFile(o.hosts, names))
		}
		if now := fmt.Sprint(err); now != lastLogged {
			if lastLogged = now; err != nil {
				log.Error("failed to update node names", "error", err)
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case err := <-failed:
			return err
		case <-time.After(time.Second):
		}
	}
}

// addLoopbackAddress adds an address to the loopback interface and returns a function that removes it.
func addLoopbackAddress(address string) (remove func(), err error) {
	ip := net.ParseIP(address)
	if ip == nil {
		return nil, fmt.Errorf("%q is not an IP address", address)
	}
	if ip.IsLoopback() {
		return func() {}, nil // loopback addresses always exist
	}
	loopback, err := netlink.LinkByName("lo")
	if err != nil {
		return nil, fmt.Errorf("add address %s to the loopback interface: %w", address, err)
	}
	addr := &netlink.Addr{IPNet: netlink.NewIPNet(ip), Scope: int(netlink.SCOPE_HOST)}
	if err = netlink.AddrAdd(loopback, addr); errors.Is(err, os.ErrExist) {
		err = nil // a previous run already added the address
	}
	if err != nil {
		return nil, fmt.Errorf("add address %s to the loopback interface: %w", address, err)
	}
	return func() { _ = netlink.AddrDel(loopback, addr) }, nil
}
