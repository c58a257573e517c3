package netfilter

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/network/firewall"
)

// GuardTable is an nftables table that enforces a [firewall.Guard].
type GuardTable string

// GuardTableOf returns the table of an owner, such as a host's state directory.
func GuardTableOf(owner string) GuardTable {
	return GuardTable(strings.ToLower(string(ChainOf(owner))))
}

func (t GuardTable) table() *nftables.Table {
	return &nftables.Table{Family: nftables.TableFamilyINet, Name: string(t)}
}

const (
	admitChain = "admit"
	// elementsPerMessage keeps a list of set elements below the 64 KiB of a netlink attribute.
	elementsPerMessage = 1000
	// socketBuffer must hold a whole transaction.
	socketBuffer = 8 << 20
	// statusDNAT is IPS_DST_NAT in a connection's status.
	statusDNAT = 1 << 5
	// directionReply is IP_CT_DIR_REPLY.
	directionReply = 1
)

// ipFamily locates the addresses in the header of one IP version.
type ipFamily struct {
	set                 string
	key                 nftables.SetDatatype
	protocol            byte
	source, destination uint32
}

var (
	ipv4 = ipFamily{"admitted4", nftables.TypeIPAddr, unix.NFPROTO_IPV4, 12, 16}
	ipv6 = ipFamily{"admitted6", nftables.TypeIP6Addr, unix.NFPROTO_IPV6, 8, 24}
)

func familyOf(address netip.Addr) ipFamily {
	if address.Is4() {
		return ipv4
	}
	return ipv6
}

func (f ipFamily) loadAddress(offset uint32) []expr.Any {
	return append(matchMeta(expr.MetaKeyNFPROTO, []byte{f.protocol}),
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: f.key.Bytes})
}

func equals(value []byte) expr.Any { return &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: value} }

func matchMeta(key expr.MetaKey, value []byte) []expr.Any {
	return []expr.Any{&expr.Meta{Key: key, Register: 1}, equals(value)}
}

// matchInterface takes a name, or a prefix and a plus sign.
func matchInterface(key expr.MetaKey, pattern string) []expr.Any {
	if prefix, found := strings.CutSuffix(pattern, "+"); found {
		return matchMeta(key, []byte(prefix))
	}
	name := make([]byte, unix.IFNAMSIZ)
	copy(name, pattern)
	return matchMeta(key, name)
}

func matchPort(s firewall.Server) []expr.Any {
	protocol := byte(unix.IPPROTO_TCP)
	if s.UDP {
		protocol = unix.IPPROTO_UDP
	}
	return append(matchMeta(expr.MetaKeyL4PROTO, []byte{protocol}),
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2}, equals(binaryutil.BigEndian.PutUint16(s.Port)))
}

func matchServer(s firewall.Server) []expr.Any {
	if !s.Address.IsValid() {
		return append(matchPort(s), &expr.Fib{Register: 1, FlagDADDR: true, ResultADDRTYPE: true}, equals(binaryutil.NativeEndian.PutUint32(unix.RTN_LOCAL)))
	}
	f := familyOf(s.Address)
	return append(slices.Concat(matchPort(s), f.loadAddress(f.destination)), equals(s.Address.AsSlice()))
}

type guardChain struct {
	nftables.Chain
	rules [][]expr.Any
}

func (c *guardChain) add(match []expr.Any, verdict expr.VerdictKind, target string) {
	c.rules = append(c.rules, append(match, &expr.Verdict{Kind: verdict, Chain: target}))
}

// chains returns the table's chains, each after those that it refers to.
func (t GuardTable) chains(g firewall.Guard) []*guardChain {
	newChain := func(name string, hook *nftables.ChainHook) *guardChain {
		c := &guardChain{Table: t.table(), Name: name, Hooknum: hook}
		if hook != nil {
			c.Type, c.Priority = nftables.ChainTypeFilter, nftables.ChainPriorityMangle // before the engine translates the destination
		}
		return c
	}
	admit, direct := newChain(admitChain, nil), newChain("direct", nil)
	prerouting, forward := newChain("prerouting", nftables.ChainHookPrerouting), newChain("forward", nftables.ChainHookForward)
	admit.add(matchInterface(expr.MetaKeyIIFNAME, "lo"), expr.VerdictAccept, "")
	// An outgoing connection can have a guarded number as its source port.
	admit.add([]expr.Any{&expr.Ct{Register: 1, Key: expr.CtKeyDIRECTION}, equals([]byte{directionReply})}, expr.VerdictAccept, "")
	for _, f := range []ipFamily{ipv4, ipv6} {
		admit.add(append(f.loadAddress(f.source), &expr.Lookup{SourceRegister: 1, SetName: f.set}), expr.VerdictAccept, "")
	}
	// A neighbour can route packets straight to a container's address, which Docker before version 28 accepts.
	dnat := binaryutil.NativeEndian.PutUint32(statusDNAT)
	forward.add([]expr.Any{
		&expr.Ct{Register: 1, Key: expr.CtKeySTATUS}, &expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: dnat, Xor: make([]byte, 4)}, equals(dnat),
	}, expr.VerdictAccept, "")
	for _, name := range g.ForeignBridges {
		admit.add(matchInterface(expr.MetaKeyIIFNAME, name), expr.VerdictDrop, "")
		forward.add(matchInterface(expr.MetaKeyOIFNAME, name), expr.VerdictAccept, "")
	}
	for _, pattern := range bridgePatterns {
		admit.add(matchInterface(expr.MetaKeyIIFNAME, pattern), expr.VerdictAccept, "")
		forward.add(matchInterface(expr.MetaKeyOIFNAME, pattern), expr.VerdictGoto, direct.Name)
	}
	admit.add([]expr.Any{&expr.Counter{}}, expr.VerdictDrop, "")
	for _, s := range g.Servers {
		prerouting.add(matchServer(s), expr.VerdictGoto, admitChain)
		direct.add(matchPort(s), expr.VerdictGoto, admitChain)
	}
	return []*guardChain{admit, direct, prerouting, forward}
}

// intervals returns the elements of an interval set: each range's first address, and the one after its last.
func (f ipFamily) intervals(networks []netip.Prefix) (elements []nftables.SetElement) {
	for _, network := range firewall.Disjoint(networks) {
		if familyOf(network.Addr()).protocol != f.protocol {
			continue
		}
		first, last := network.Addr().AsSlice(), network.Addr().AsSlice()
		if n := len(elements); n > 0 && bytes.Equal(elements[n-1].Key, first) {
			elements = elements[:n-1] // extend the previous range
		} else {
			elements = append(elements, nftables.SetElement{Key: first})
		}
		for bit := network.Bits(); bit < 8*len(last); bit++ {
			last[bit/8] |= 0x80 >> (bit % 8)
		}
		if end, _ := netip.AddrFromSlice(last); end.Next().IsValid() {
			elements = append(elements, nftables.SetElement{Key: end.Next().AsSlice(), IntervalEnd: true})
		}
	}
	return elements
}

func dialNFTables() (*nftables.Conn, error) {
	return nftables.New(nftables.AsLasting(), nftables.WithSockOptions(func(c *netlink.Conn) error {
		return errors.Join(c.SetWriteBuffer(socketBuffer), c.SetReadBuffer(socketBuffer))
	}))
}

// Enforce replaces the table atomically, unless it already has the guard's rules. A guard without internal servers needs no table.
func (t GuardTable) Enforce(g firewall.Guard) error {
	if len(g.Servers) == 0 {
		return t.Remove()
	}
	conn, err := dialNFTables()
	if err == nil {
		err = errors.Join(t.replace(conn, g), conn.CloseLasting())
	}
	if err != nil {
		return fmt.Errorf("write the nftables table inet %s: %w", t, err)
	}
	return nil
}

func (t GuardTable) replace(conn *nftables.Conn, g firewall.Guard) error {
	digest := sha256.Sum256(fmt.Append(nil, g))
	comment, chains := userdata.AppendString(nil, userdata.TypeComment, fmt.Sprintf("%x", digest[:8])), t.chains(g)
	if !slices.ContainsFunc(chains, func(c *guardChain) bool { return !c.isCurrent(conn, comment) }) {
		return nil
	}
	conn.DelTable(conn.AddTable(t.table())) // deleting a missing table would fail
	conn.AddTable(t.table())
	for _, f := range []ipFamily{ipv4, ipv6} {
		set := &nftables.Set{Table: t.table(), Name: f.set, KeyType: f.key, Interval: true}
		err := conn.AddSet(set, nil)
		for some := range slices.Chunk(f.intervals(g.Admitted), elementsPerMessage) {
			err = errors.Join(err, conn.SetAddElements(set, some))
		}
		if err != nil {
			return err
		}
	}
	for _, c := range chains {
		conn.AddChain(&c.Chain)
		for _, rule := range c.rules {
			conn.AddRule(&nftables.Rule{Table: c.Table, Chain: &c.Chain, Exprs: rule, UserData: comment})
		}
	}
	return conn.Flush()
}

func (c *guardChain) isCurrent(conn *nftables.Conn, comment []byte) bool {
	rules, err := conn.GetRules(c.Table, &c.Chain)
	if err != nil {
		return false
	}
	return len(rules) == len(c.rules) && !slices.ContainsFunc(rules, func(r *nftables.Rule) bool { return !bytes.Equal(r.UserData, comment) })
}

// Remove deletes the table, if it exists.
func (t GuardTable) Remove() error {
	var conn nftables.Conn
	if _, err := conn.ListTableOfFamily(string(t), nftables.TableFamilyINet); err != nil {
		return nil //nolint:nilerr // without nftables or root, Enforce has created nothing either
	}
	conn.DelTable(t.table())
	if err := conn.Flush(); err != nil {
		return fmt.Errorf("delete the nftables table inet %s: %w", t, err)
	}
	return nil
}
