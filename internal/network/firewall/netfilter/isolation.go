package netfilter

import (
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/network/egress"
	"github.com/mesh-control/mesh/internal/network/firewall"
)

// Isolation blocks the outbound traffic of a machine and its containers, for a rehearsal. Its value is a host's state directory.
type Isolation string

// machineServices are the servers that the machine itself may still use: DNS, DHCP and NTP, and NFS and SMB for a mounted target.
var machineServices = []firewall.Server{
	{Port: 53, UDP: true}, {Port: 53}, {Port: 67, UDP: true}, {Port: 547, UDP: true}, {Port: 123, UDP: true}, {Port: 2049}, {Port: 445},
}

// The flags in a TCP header.
const (
	tcpFlagsOffset = 13
	tcpSYN         = 0x02
	tcpACK         = 0x10
)

func (i Isolation) file() string { return filepath.Join(string(i), "isolated") }

func (i Isolation) table() GuardTable { return GuardTableOf(string(i) + " isolation") }

// IsRequired reports whether [Isolation.Require] has been called for the state directory.
func (i Isolation) IsRequired() bool { return files.Exists(i.file()) }

// Require isolates the machine for as long as the state directory exists.
func (i Isolation) Require() error {
	if err := files.Write(i.file(), nil, 0o600, files.KeepOwner); err != nil {
		return fmt.Errorf("record that the machine is isolated: %w", err)
	}
	return i.Enforce()
}

// Enforce replaces the rules atomically, if the isolation is required.
func (i Isolation) Enforce() error {
	if !i.IsRequired() {
		return nil
	}
	egress.SetBlocked()
	if err := i.replaceTable(); err != nil {
		return fmt.Errorf("block the outbound traffic of the rehearsal: %w", err)
	}
	return nil
}

// Lift deletes the rules, until the next [Isolation.Enforce].
func (i Isolation) Lift() error { return i.table().Remove() }

func (i Isolation) replaceTable() error {
	foreign, err := listForeignBridges()
	if err != nil {
		return err
	}
	conn, err := dialNFTables()
	if err != nil {
		return err
	}
	table := i.table().table()
	conn.DelTable(conn.AddTable(table)) // deleting a missing table would fail
	conn.AddTable(table)
	for _, c := range isolationChains(table, foreign) {
		conn.AddChain(&c.Chain)
		for _, rule := range c.rules {
			conn.AddRule(&nftables.Rule{Table: table, Chain: &c.Chain, Exprs: rule})
		}
	}
	err = conn.Flush()
	return errors.Join(err, conn.CloseLasting())
}

// isolationChains returns each chain after those that it refers to. The filter hooks follow the engine's translation, so a
// published port counts as its container's bridge.
func isolationChains(table *nftables.Table, foreignBridges []string) []*guardChain {
	newHooked := func(name string, hook *nftables.ChainHook) *guardChain {
		return &guardChain{Table: table, Name: name, Hooknum: hook, Type: nftables.ChainTypeFilter, Priority: nftables.ChainPriorityFilter}
	}
	isTCP := matchMeta(expr.MetaKeyL4PROTO, []byte{unix.IPPROTO_TCP})

	refuse := &guardChain{Table: table, Name: "refuse"}
	refuse.rules = append(refuse.rules,
		slices.Concat(isTCP, []expr.Any{&expr.Reject{Type: unix.NFT_REJECT_TCP_RST}})) // applications fail at once
	refuse.add(nil, expr.VerdictDrop, "")

	confine := &guardChain{Table: table, Name: "confine"}
	confine.add([]expr.Any{&expr.Ct{Register: 1, Key: expr.CtKeyDIRECTION}, equals([]byte{directionReply})}, expr.VerdictAccept, "")
	for _, name := range foreignBridges {
		confine.add(matchInterface(expr.MetaKeyOIFNAME, name), expr.VerdictGoto, refuse.Name)
	}
	for _, pattern := range append([]string{"lo"}, bridgePatterns...) {
		confine.add(matchInterface(expr.MetaKeyOIFNAME, pattern), expr.VerdictAccept, "")
	}
	confine.add(nil, expr.VerdictGoto, refuse.Name)

	output := newHooked("output", nftables.ChainHookOutput)
	// Only a TCP connection's first packet is judged. Conntrack guesses the direction of an SSH session that is older than itself.
	output.add(slices.Concat(isTCP, []expr.Any{
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: tcpFlagsOffset, Len: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 1, Mask: []byte{tcpSYN | tcpACK}, Xor: []byte{0}},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: []byte{tcpSYN}},
	}), expr.VerdictAccept, "")
	output.add(matchMeta(expr.MetaKeyL4PROTO, []byte{unix.IPPROTO_ICMPV6}), expr.VerdictAccept, "") // neighbour discovery
	output.add(matchMeta(expr.MetaKeyMARK, binaryutil.NativeEndian.PutUint32(egress.Mark)), expr.VerdictAccept, "")
	output.add(matchMeta(expr.MetaKeySKGID, binaryutil.NativeEndian.PutUint32(egress.Group)), expr.VerdictAccept, "")
	for _, s := range machineServices {
		output.add(matchPort(s), expr.VerdictAccept, "")
	}
	output.add(nil, expr.VerdictGoto, confine.Name)

	forward := newHooked("forward", nftables.ChainHookForward)
	forward.add(nil, expr.VerdictGoto, confine.Name)
	return []*guardChain{refuse, confine, output, forward}
}

// listForeignBridges avoids [ReadInterfaces], which fails if a container starts meanwhile.
func listForeignBridges() (names []string, _ error) {
	links, err := net.Interfaces()
	if err != nil {
		return nil, fmt.Errorf("list network interfaces: %w", err)
	}
	for _, link := range links {
		if isForeignBridge(link.Name) {
			names = append(names, link.Name)
		}
	}
	return names, nil
}
