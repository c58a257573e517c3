package modules_test

import (
	"bufio"
	"bytes"
	"context"
	"crypto/ecdh"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

// privateNode runs the wireguard module's tunnel program with the files that Mesh would deliver.
type privateNode struct {
	t       *testing.T
	dir     string
	name    string
	command func(ctx context.Context, program string, args ...string) *exec.Cmd
	listed  schema.ModuleNode
}

// tunnelPort returns a port that does not collide with a real mesh on this machine.
func tunnelPort() string { return fmt.Sprint(20000 + os.Getpid()%10000) }

func (n *privateNode) interfaceName() string { return fmt.Sprintf("%s%d", n.name, os.Getpid()) }

func (n *privateNode) tunnelArgs() []string {
	return []string{
		"--node", n.name, "--nodes", filepath.Join(n.dir, "nodes.json"), "--key", filepath.Join(n.dir, "key"),
		"--interface", n.interfaceName(), "--port", tunnelPort(),
	}
}

// newPrivateNode returns a node with a new key pair and a private address that is unique among the tests.
func newPrivateNode(t *testing.T, name, address string, number int, command func(context.Context, string, ...string) *exec.Cmd) *privateNode {
	t.Helper()
	pair, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	n := &privateNode{t: t, dir: t.TempDir(), name: name, command: command, listed: schema.ModuleNode{
		Node: name, Address: address, Private: fmt.Sprintf("100.95.%d.%d", os.Getpid()%250, number),
		Keys: map[string]string{"key": base64.StdEncoding.EncodeToString(pair.PublicKey().Bytes())},
	}}
	if err := os.WriteFile(filepath.Join(n.dir, "key"), []byte(base64.StdEncoding.EncodeToString(pair.Bytes())), 0o400); err != nil {
		t.Fatal(err)
	}
	return n
}

// writeNodeList replaces the file that lists the mesh's nodes for the tunnel program, as a push does.
func (n *privateNode) writeNodeList(nodes ...schema.ModuleNode) {
	n.t.Helper()
	text, err := json.Marshal(nodes)
	if err != nil {
		n.t.Fatal(err)
	}
	next := filepath.Join(n.dir, "next")
	if err := errors.Join(os.WriteFile(next, text, 0o600), os.Rename(next, filepath.Join(n.dir, "nodes.json"))); err != nil {
		n.t.Fatal(err)
	}
}

func (n *privateNode) logPath() string { return filepath.Join(n.dir, "log") }

// startTunnel runs the tunnel program until the test ends, and returns its process ID.
func (n *privateNode) startTunnel() int {
	n.t.Helper()
	run := n.command(context.Background(), testenv.Program(n.t, "wireguard/tunnel"), n.tunnelArgs()...)
	log, err := os.Create(n.logPath())
	if err != nil {
		n.t.Fatal(err)
	}
	defer log.Close()
	run.Stdout, run.Stderr = log, log
	if err := run.Start(); err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() {
		_ = run.Process.Signal(syscall.SIGTERM)
		if err := run.Wait(); err != nil {
			n.t.Errorf("tunnel of %s exited with an error: %v", n.name, err)
		}
		if text, _ := os.ReadFile(n.logPath()); n.t.Failed() {
			n.t.Logf("%s:\n%s", n.name, text)
		}
	})
	return run.Process.Pid
}

// runHealthCheck runs the module's health check and returns its output.
func (n *privateNode) runHealthCheck() (string, error) {
	out, err := n.command(n.t.Context(), testenv.Program(n.t, "wireguard/tunnel"), append([]string{"--check"}, n.tunnelArgs()...)...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%w: %s", err, out)
	}
	return strings.TrimSpace(string(out)), nil
}

func (n *privateNode) healthOutputChecker(want string) func() error {
	return func() error {
		output, err := n.runHealthCheck()
		if err == nil && !strings.Contains(output, want) {
			err = fmt.Errorf("health output = %q, want it to contain %q", output, want)
		}
		return err
	}
}

// capturePackets records all traffic on the interface with the given address. The returned function stops
// recording and returns the captured bytes.
func capturePackets(t *testing.T, address string) func() []byte {
	t.Helper()
	interfaces, err := net.Interfaces()
	if err != nil {
		t.Fatal(err)
	}
	index := 0
	for _, iface := range interfaces {
		addresses, _ := iface.Addrs()
		for _, a := range addresses {
			if prefix, ok := a.(*net.IPNet); ok && prefix.IP.String() == address {
				index = iface.Index
			}
		}
	}
	all := uint16(unix.ETH_P_ALL<<8 | unix.ETH_P_ALL>>8)
	socket, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, int(all))
	if err == nil {
		err = unix.Bind(socket, &unix.SockaddrLinklayer{Protocol: all, Ifindex: index})
	}
	if err != nil || index == 0 {
		t.Fatalf("listen on the interface %d of %s: %v", index, address, err)
	}
	file := os.NewFile(uintptr(socket), "packets")
	var seen bytes.Buffer
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, _ = io.Copy(&seen, file)
	}()
	stop := func() []byte {
		_ = file.Close()
		<-ended
		return seen.Bytes()
	}
	t.Cleanup(func() { stop() })
	return stop
}

// Traffic between two nodes is encrypted, resumes after a link outage, and stops once a node is removed.
func TestLongTunnelConnectsNodes(t *testing.T) {
	t.Parallel()
	second := testenv.StartNeighbour(t)
	one := newPrivateNode(t, "wa", second.LocalAddress, 1, exec.CommandContext)
	two := newPrivateNode(t, "wb", second.RemoteAddress, 2, second.Command)
	for _, n := range []*privateNode{one, two} {
		n.writeNodeList(one.listed, two.listed)
		n.startTunnel()
	}
	eventually(t, "the interface has one peer", one.healthOutputChecker("has 1 peers"))

	listener, err := net.Listen("tcp", one.listed.Private+":0")
	if err != nil {
		t.Fatal(err)
	}
	const secret = "sent over the private network"
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			_, _ = io.WriteString(conn, secret)
			_ = conn.Close()
		}
	}()
	t.Cleanup(func() { _ = listener.Close() })
	fetchSecret := func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		conn, err := second.Dial(ctx, "tcp", listener.Addr().String())
		if err != nil {
			return err
		}
		defer conn.Close()
		if output, err := io.ReadAll(conn); err != nil || string(output) != secret {
			return fmt.Errorf("received %q instead of the secret: %w", output, err)
		}
		return nil
	}
	packets := capturePackets(t, second.LocalAddress)
	eventually(t, "the second machine can connect", fetchSecret)
	if seen := packets(); len(seen) == 0 || bytes.Contains(seen, []byte(secret)) {
		t.Errorf("captured %d bytes; want some traffic, without the plaintext", len(seen))
	}
	if err := one.healthOutputChecker("1 with a recent handshake")(); err != nil {
		t.Error(err)
	}

	setLink := func(state string) {
		t.Helper()
		if out, err := second.Command(t.Context(), "ip", "link", "set", "mesh0", state).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	setLink("down")
	if fetchSecret() == nil {
		t.Error("connected although the link is down, so the outage was not simulated")
	}
	setLink("up")
	eventually(t, "the second machine can connect again", fetchSecret)

	one.writeNodeList(one.listed)
	eventually(t, "the interface has no peers", one.healthOutputChecker("has 0 peers"))
	if fetchSecret() == nil {
		t.Error("a removed node can still connect")
	}
}

// On a node without a private address, no WireGuard interface is created. The tunnel's log and health check
// must both say that traffic is unencrypted.
func TestTunnelReportsUnencryptedFallback(t *testing.T) {
	t.Parallel()
	n := newPrivateNode(t, "wc", "127.0.0.1", 3, exec.CommandContext)
	n.listed.Private = ""
	n.writeNodeList(n.listed)
	n.startTunnel()
	eventually(t, "the warning is logged", func() error {
		if text, err := os.ReadFile(n.logPath()); err != nil || !strings.Contains(string(text), "traffic is not encrypted") {
			return fmt.Errorf("log = %q: %w", text, err)
		}
		return nil
	})
	if err := n.healthOutputChecker("plain network")(); err != nil {
		t.Error(err)
	}
	if _, err := net.InterfaceByName(n.tunnelArgs()[7]); err == nil {
		t.Error("an interface was created, want none")
	}
}

func TestTunnelOutlastsAShortageOfDescriptors(t *testing.T) {
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	machine := testenv.StartNeighbour(t)
	n := newPrivateNode(t, "wf", machine.RemoteAddress, 9, machine.Command)
	n.writeNodeList(n.listed)
	pid := n.startTunnel()
	eventually(t, "the interface is up", n.healthOutputChecker("has 0 peers"))
	logged := func(text string) func() error {
		return func() error {
			if log, err := os.ReadFile(n.logPath()); !bytes.Contains(log, []byte(text)) {
				return fmt.Errorf("log = %q, %w; want it to contain %q", log, err, text)
			}
			return nil
		}
	}
	var limit unix.Rlimit
	must(unix.Prlimit(pid, unix.RLIMIT_NOFILE, nil, &limit))
	// The standard streams use up this limit. A lower one would also make poll(2) fail.
	must(unix.Prlimit(pid, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 3, Max: limit.Max}, nil))
	eventually(t, "the node list cannot be opened", logged("nodes.json: too many open files"))

	// Only the userspace implementation has a control socket.
	if logged("using the userspace implementation")() == nil {
		control, err := net.Dial("unix", "/var/run/wireguard/"+n.interfaceName()+".sock")
		must(err)
		defer control.Close()
		eventually(t, "the connection cannot be accepted", logged("accept4: too many open files"))
		must(unix.Prlimit(pid, unix.RLIMIT_NOFILE, &limit, nil))
		must(control.SetDeadline(time.Now().Add(testenv.Timeout)))
		_, err = io.WriteString(control, "get=1\n\n")
		must(err)
		if line, err := bufio.NewReader(control).ReadString('='); line != "private_key=" {
			t.Fatalf("response on the control socket = %q, %v; want the device's configuration", line, err)
		}
	}
	must(unix.Prlimit(pid, unix.RLIMIT_NOFILE, &limit, nil))
	eventually(t, "the interface is still up", n.healthOutputChecker("has 0 peers"))
}
