package testenv

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"
)

// Neighbour simulates a second machine: a network namespace that is connected only to this machine.
type Neighbour struct {
	LocalAddress  string // this machine's address on the link
	RemoteAddress string // the neighbour's address
	name          string
	number        int
}

var neighbours atomic.Int32

// StartNeighbour creates a network namespace that simulates a second machine, and removes it after the test.
// It requires root.
func StartNeighbour(t testing.TB) *Neighbour {
	t.Helper()
	n := StartUnconnectedNeighbour(t)
	pid := os.Getpid()
	subnet := 4 * ((pid*8 + n.number) % 16384) // offset of a /30 in 10.213.0.0/16
	address := func(last int) string { return fmt.Sprintf("10.213.%d.%d", subnet/256, subnet%256+last) }
	n.LocalAddress, n.RemoteAddress = address(1), address(2)
	link := fmt.Sprintf("mesh%xn%d", pid, n.number) // scripts/network admits this prefix to a trial's bridge
	for _, args := range [][]string{
		{"link", "add", link, "type", "veth", "peer", "name", "mesh0", "netns", n.name},
		{"address", "add", n.LocalAddress + "/30", "dev", link},
		{"link", "set", link, "up"},
		{"-n", n.name, "address", "add", n.RemoteAddress + "/30", "dev", "mesh0"},
		{"-n", n.name, "link", "set", "mesh0", "up"},
	} {
		must(t, runIP(args...))
	}
	return n
}

// StartUnconnectedNeighbour is like [StartNeighbour], but the namespace has only a loopback interface.
func StartUnconnectedNeighbour(t testing.TB) *Neighbour {
	t.Helper()
	SkipShort(t)
	RequirePrivileges(t)
	n := &Neighbour{number: int(neighbours.Add(1))}
	n.name = fmt.Sprintf("mesh%dn%d", os.Getpid(), n.number)
	must(t, runIP("netns", "add", n.name))
	t.Cleanup(func() {
		if err := runIP("netns", "del", n.name); err != nil { // also deletes the veth pair
			t.Error(err)
		}
	})
	must(t, runIP("-n", n.name, "link", "set", "lo", "up"))
	return n
}

func runIP(args ...string) error {
	out, err := exec.Command("ip", args...).CombinedOutput() //nolint:gosec // the arguments come from this file
	if err != nil {
		return fmt.Errorf("ip %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return nil
}

// CommandPrefix returns the command prefix that runs a program on the neighbour.
func (n *Neighbour) CommandPrefix() []string {
	return []string{"nsenter", "--net=" + n.namespaceFile()}
}

// Command returns a command that runs program in the Neighbour's network namespace.
func (n *Neighbour) Command(ctx context.Context, program string, args ...string) *exec.Cmd {
	words := append(n.CommandPrefix(), append([]string{program}, args...)...)
	return exec.CommandContext(ctx, words[0], words[1:]...)
}

func (n *Neighbour) namespaceFile() string { return "/run/netns/" + n.name }

// Dial opens a connection from inside the neighbour's network namespace.
func (n *Neighbour) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return openInNamespace(n.namespaceFile(), func() (net.Conn, error) { return (&net.Dialer{}).DialContext(ctx, network, address) })
}

// Listen opens a TCP listener inside the neighbour's network namespace.
func (n *Neighbour) Listen(ctx context.Context, address string) (net.Listener, error) {
	return openInNamespace(n.namespaceFile(), func() (net.Listener, error) { return (&net.ListenConfig{}).Listen(ctx, "tcp", address) })
}

// Reserve the main thread, so that openInNamespace never runs on it. openInNamespace moves a thread into
// another network namespace and relies on that thread exiting afterwards. The main thread cannot exit, so
// /proc/net and /proc/self/ns/net would keep showing the wrong network.
func init() { runtime.LockOSThread() }

// openInNamespace calls openSocket on a thread in the given network namespace. The socket stays in that
// namespace, so the caller can use it from any goroutine.
func openInNamespace[T any](file string, openSocket func() (T, error)) (T, error) {
	type result struct {
		socket T
		err    error
	}
	results := make(chan result, 1)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread exits with the goroutine
		var a result
		if a.err = enterNetworkNamespace(file); a.err == nil {
			a.socket, a.err = openSocket()
		}
		results <- a
	}()
	a := <-results
	return a.socket, a.err
}

func enterNetworkNamespace(namespace string) error {
	file, err := os.Open(namespace)
	if err != nil {
		return err
	}
	defer file.Close()
	if err := unix.Setns(int(file.Fd()), unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("enter network namespace %s: %w", namespace, err)
	}
	return nil
}
