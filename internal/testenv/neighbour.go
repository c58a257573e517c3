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
}

var neighbours atomic.Int32

// StartNeighbour creates a network namespace that simulates a second machine, and removes it after the test.
// It requires root.
func StartNeighbour(t testing.TB) *Neighbour {
	t.Helper()
	skipShort(t)
	if os.Getuid() != 0 {
		t.Skip("a network namespace requires root")
	}
	pid, number := os.Getpid(), int(neighbours.Add(1))
	subnet := 4 * ((pid*8 + number) % 16384) // offset of a /30 in 10.213.0.0/16
	address := func(last int) string { return fmt.Sprintf("10.213.%d.%d", subnet/256, subnet%256+last) }
	n := &Neighbour{LocalAddress: address(1), RemoteAddress: address(2), name: fmt.Sprintf("mesh%dn%d", pid, number)}
	link := fmt.Sprintf("m%dn%d", pid, number)
	ip := func(args ...string) error {
		out, err := exec.Command("ip", args...).CombinedOutput() //nolint:gosec // the arguments come from this file
		if err != nil {
			return fmt.Errorf("ip %s: %w: %s", strings.Join(args, " "), err, out)
		}
		return nil
	}
	t.Cleanup(func() {
		if err := ip("netns", "del", n.name); err != nil { // also deletes the veth pair
			t.Error(err)
		}
	})
	for _, args := range [][]string{
		{"netns", "add", n.name},
		{"link", "add", link, "type", "veth", "peer", "name", "mesh0", "netns", n.name},
		{"address", "add", n.LocalAddress + "/30", "dev", link},
		{"link", "set", link, "up"},
		{"-n", n.name, "address", "add", n.RemoteAddress + "/30", "dev", "mesh0"},
		{"-n", n.name, "link", "set", "mesh0", "up"},
		{"-n", n.name, "link", "set", "lo", "up"},
	} {
		if err := ip(args...); err != nil {
			t.Fatalf("testenv: %v", err)
		}
	}
	return n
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
