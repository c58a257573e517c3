package site

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/insomniacslk/dhcp/dhcpv4"
	"github.com/insomniacslk/dhcp/iana"

	"github.com/mesh-control/mesh/internal/protocol/netboot"
	"github.com/mesh-control/mesh/reconcile/api"
)

const pxeClass = "PXEClient"

// serveDHCP is a proxy DHCP server: it names a boot file, and leaves addresses to the network's own DHCP server.
func (s *Site) serveDHCP(ctx context.Context, conn net.PacketConn) error {
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	port := conn.LocalAddr().(*net.UDPAddr).Port
	for packet := make([]byte, 4096); ; {
		n, peer, err := conn.ReadFrom(packet)
		if ctx.Err() != nil {
			return nil //nolint:nilerr // the socket was closed on purpose
		}
		if err != nil {
			return err
		}
		reply, err := s.replyToDHCP(packet[:n], port, s.address)
		if reply != nil {
			to := peer
			if port == dhcpPort && reply.GatewayIPAddr.IsUnspecified() { // otherwise the peer has an address, or is a relay
				to = &net.UDPAddr{IP: net.IPv4bcast, Port: clientPort}
			}
			_, err = conn.WriteTo(reply.ToBytes(), to)
		}
		if err != nil {
			s.Log.Warn("ignored a DHCP message", "from", peer, "error", err)
		}
	}
}

// replyToDHCP returns nil for a message that gets no reply.
func (s *Site) replyToDHCP(packet []byte, port int, address func() (net.IP, error)) (*dhcpv4.DHCPv4, error) {
	request, err := dhcpv4.FromBytes(packet)
	if err != nil {
		return nil, fmt.Errorf("malformed message: %w", err)
	}
	expected, replyType := dhcpv4.MessageTypeDiscover, dhcpv4.MessageTypeOffer
	if port == proxyPort {
		expected, replyType = dhcpv4.MessageTypeRequest, dhcpv4.MessageTypeAck
	}
	if request.OpCode != dhcpv4.OpcodeBootRequest || request.MessageType() != expected || !strings.HasPrefix(request.ClassIdentifier(), pxeClass) {
		return nil, nil
	}
	mac, err := netboot.ParseMAC(request.ClientHWAddr.String())
	if err != nil {
		return nil, fmt.Errorf("malformed message: %w", err)
	}
	var firmware, file string
	switch arch := request.ClientArch(); {
	case slices.Contains(arch, iana.INTEL_X86PC):
		firmware, file = api.FirmwareBIOS, mac+"/"+biosLoader
	case slices.Contains(arch, iana.EFI_X86_64), slices.Contains(arch, iana.EFI_BC):
		firmware, file = api.FirmwareUEFI, mac+"/"+uefiLoader
	default:
		return nil, fmt.Errorf("machine %s has the architecture %v, but only amd64 is supported", mac, arch)
	}
	if !s.mayBoot(mac) {
		s.discover(mac, firmware)
		return nil, nil
	}
	own, err := address()
	if err != nil {
		return nil, err
	}
	if slices.Contains(request.UserClass(), "iPXE") {
		file = fmt.Sprintf("http://%s:%d/%s/%s", own, s.HTTPPort, mac, scriptFile)
	}
	s.Log.Info("offering a boot file", "mac", mac, "file", file)
	reply, err := dhcpv4.NewReplyFromRequest(request, dhcpv4.WithMessageType(replyType), dhcpv4.WithServerIP(own),
		dhcpv4.WithOption(dhcpv4.OptServerIdentifier(own)), dhcpv4.WithOption(dhcpv4.OptClassIdentifier(pxeClass)),
		dhcpv4.WithOptionCopied(request, dhcpv4.OptionClientMachineIdentifier))
	if err != nil {
		return nil, err
	}
	reply.BootFileName = file
	return reply, nil
}
