package lab

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/lock"
)

// network is a lab's bridge and NAT rules, in the network namespace of the process that created the lab. Each
// machine's containers use 10.78.MACHINE.0/24.
type network struct {
	Number int    `json:"number"` // third octet of the lab's subnet, 10.77.NUMBER.0/24
	Home   string `json:"home"`   // network namespace that contains the bridge, as net:[INODE]
	// Closed is true if IP forwarding was disabled before any lab was created in this network namespace.
	// Removing the last lab then disables it again.
	Closed bool `json:"closed"`
}

const (
	gateway       = 254
	gitHost       = 253
	selfNamespace = "/proc/self/ns/net"
	ipForwardFile = "/proc/sys/net/ipv4/ip_forward"
)

func networkFile(dir string) string { return filepath.Join(dir, "network.json") }

func readNetwork(dir string) (n network, err error) {
	err = files.ReadJSON(networkFile(dir), &n)
	return n, err
}

func (n network) ipAddress(host int) string { return fmt.Sprintf("10.77.%d.%d", n.Number, host) }
func (n network) subnet() string            { return n.ipAddress(0) + "/24" }
func (n network) bridgeName() string        { return "lab" + strconv.Itoa(n.Number) }

// macAddress is the same after every boot, as on real hardware, so that the peers' ARP caches stay right.
func (n network) macAddress(host int) string {
	return fmt.Sprintf("02:00:0a:4d:%02x:%02x", n.Number, host)
}

// ensureNetwork creates a lab's bridge, gateway address and iptables rules, skipping any that already exist.
func ensureNetwork(ctx context.Context, dir, name string) (network, error) {
	n, err := readNetwork(dir)
	netns, found := n.findNamespace()
	if errors.Is(err, os.ErrNotExist) || (err == nil && !found) {
		n, err = allocateNetwork(ctx, dir, name)
		netns = selfNamespace
	}
	if err != nil {
		return n, fmt.Errorf("set up network for lab %s: %w", name, err)
	}
	if !n.commandSucceeds(ctx, netns, "ip", "link", "show", n.bridgeName()) {
		if err := n.runInNamespace(ctx, netns, "ip", "link", "add", n.bridgeName(), "address", n.macAddress(gateway), "type", "bridge"); err != nil {
			return n, err
		}
	}
	steps := [][]string{
		{"ip", "address", "replace", n.ipAddress(gateway) + "/24", "dev", n.bridgeName()},
		{"ip", "link", "set", n.bridgeName(), "up"},
		{"sysctl", "-qw", "net.ipv4.ip_forward=1"},
	}
	for _, rule := range n.forwardingRules() {
		if !n.commandSucceeds(ctx, netns, "iptables", rule.iptablesArgs("-C")...) {
			steps = append(steps, append([]string{"iptables"}, rule.iptablesArgs("-I")...))
		}
	}
	for _, step := range steps {
		if err := n.runInNamespace(ctx, netns, step[0], step[1:]...); err != nil {
			return n, err
		}
	}
	return n, nil
}

// allocateNetwork chooses a lab's subnet and writes it to network.json, under a lock shared by all labs. It
// deletes the lock file afterwards, so that Root is empty once the last lab is removed.
func allocateNetwork(ctx context.Context, dir, name string) (network, error) {
	lockPath := filepath.Join(Root, ".networks")
	lockFile, err := lock.Await(ctx, lockPath)
	if err != nil {
		return network{}, err
	}
	defer lockFile.Close()
	defer os.Remove(lockPath)
	n, err := chooseSubnet(name)
	if err != nil {
		return n, err
	}
	return n, files.WriteJSON(networkFile(dir), n)
}

// chooseSubnet returns an unused subnet. The search starts at a hash of the lab's name, so a recreated lab
// usually keeps its addresses.
func chooseSubnet(name string) (network, error) {
	hash := fnv.New32a()
	_, _ = hash.Write([]byte(name))
	netns, err := os.Readlink(selfNamespace)
	if err != nil {
		return network{}, err
	}
	before, err := os.ReadFile(ipForwardFile)
	if err != nil {
		return network{}, err
	}
	taken, closed := map[int]bool{}, strings.TrimSpace(string(before)) == "0"
	for _, name := range listLabs() {
		if other, err := readNetwork(filepath.Join(Root, name)); err == nil {
			taken[other.Number] = true
			closed = closed || (other.Closed && other.Home == netns)
		}
	}
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		return network{}, err
	}
	for i := range 256 {
		n := network{Number: int(hash.Sum32()+uint32(i)) % 256, Home: netns, Closed: closed} //nolint:gosec // below 256
		_, subnet, err := net.ParseCIDR(n.subnet())
		if err != nil {
			return n, err
		}
		for _, address := range addresses {
			if ipNet, ok := address.(*net.IPNet); ok && (subnet.Contains(ipNet.IP) || ipNet.Contains(subnet.IP)) {
				taken[n.Number] = true
			}
		}
		if !taken[n.Number] {
			return n, nil
		}
	}
	return network{}, errors.New("no free /24 subnet in 10.77.0.0/16")
}

// rule is an iptables rule.
type rule struct {
	table, chain string
	match        []string
}

func (r rule) iptablesArgs(verb string) []string {
	return append([]string{"-w", "-t", r.table, verb, r.chain}, r.match...)
}

// forwardingRules let the machines reach each other and, through NAT, outside networks.
func (n network) forwardingRules() []rule {
	return []rule{
		{"filter", "FORWARD", []string{"-i", n.bridgeName(), "-j", "ACCEPT"}},
		{"filter", "FORWARD", []string{"-o", n.bridgeName(), "-j", "ACCEPT"}},
		{"nat", "POSTROUTING", []string{"-s", n.subnet(), "!", "-d", n.subnet(), "-j", "MASQUERADE"}},
	}
}

// blockOutsideRule returns the iptables rule that cuts the lab off from the outside. Lab machines can still
// reach each other and the machine that runs the lab.
func (n network) blockOutsideRule() rule {
	return rule{"filter", "FORWARD", []string{"-i", n.bridgeName(), "!", "-o", n.bridgeName(), "-j", "DROP"}}
}

// removeBridgeAndFirewallRules tears down the lab's network. The veth pairs need no cleanup, because each
// disappears with its machine.
func (n network) removeBridgeAndFirewallRules(ctx context.Context) error {
	netns, found := n.findNamespace()
	if !found {
		return nil // the namespace is gone, and its bridge and rules with it
	}
	for _, rule := range append(n.forwardingRules(), n.blockOutsideRule()) {
		for n.commandSucceeds(ctx, netns, "iptables", rule.iptablesArgs("-D")...) { // repeat to delete duplicates
		}
	}
	if n.Closed && !n.sharesNamespaceWithOtherLab() {
		if err := n.runInNamespace(ctx, netns, "sysctl", "-qw", "net.ipv4.ip_forward=0"); err != nil {
			return err
		}
	}
	if n.commandSucceeds(ctx, netns, "ip", "link", "show", n.bridgeName()) {
		return n.runInNamespace(ctx, netns, "ip", "link", "delete", n.bridgeName())
	}
	return ctx.Err() // the check above also fails if ctx is cancelled; do not mistake that for a removed bridge
}

// sharesNamespaceWithOtherLab reports whether another lab has its bridge in the same namespace.
func (n network) sharesNamespaceWithOtherLab() bool {
	for _, name := range listLabs() {
		if other, err := readNetwork(filepath.Join(Root, name)); err == nil && other.Home == n.Home && other.Number != n.Number {
			return true
		}
	}
	return false
}

// findNamespace returns a path, for nsenter, to the network namespace that contains the lab's bridge. This
// process may be in a different namespace.
func (n network) findNamespace() (path string, found bool) {
	for _, pattern := range []string{selfNamespace, "/run/netns/*", "/proc/[0-9]*/ns/net"} {
		names, _ := filepath.Glob(pattern)
		for _, name := range names {
			if fileRefersToNamespace(name, n.Home) {
				return name, true
			}
		}
	}
	return "", false
}

// fileRefersToNamespace reports whether the named file, such as /proc/1/ns/net, refers to the given network
// namespace. namespace has the form net:[INODE].
func fileRefersToNamespace(name, namespace string) bool {
	var info unix.Stat_t
	return unix.Stat(name, &info) == nil && fmt.Sprintf("net:[%d]", info.Ino) == namespace
}

// commandSucceeds reports whether a program succeeds in the network namespace.
func (n network) commandSucceeds(ctx context.Context, netns, program string, args ...string) bool {
	return n.runInNamespace(ctx, netns, program, args...) == nil
}

// runInNamespace runs a program in the network namespace.
func (n network) runInNamespace(ctx context.Context, netns, program string, args ...string) error {
	words := append([]string{"--net=" + netns, program}, args...)
	out, err := exec.CommandContext(ctx, "nsenter", words...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("run `%s %s` in the lab's network namespace: %w: %s", program, strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}
