package modules_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// startUpstreamDNS starts a name server that resolves every name to 192.0.2.1.
func startUpstreamDNS(t *testing.T, address string) {
	t.Helper()
	packets, err := net.ListenPacket("udp", address+":53")
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	t.Cleanup(func() { _ = packets.Close(); <-ended })
	go func() {
		defer close(ended)
		packet := make([]byte, 4096)
		for {
			n, from, err := packets.ReadFrom(packet)
			if err != nil {
				return
			}
			var message dnsmessage.Message
			if message.Unpack(packet[:n]) != nil {
				continue
			}
			query := message.Questions[0]
			message.Response, message.Additionals = true, nil
			if query.Type == dnsmessage.TypeA {
				message.Answers = []dnsmessage.Resource{{
					Header: dnsmessage.ResourceHeader{Name: query.Name, Class: query.Class}, Body: &dnsmessage.AResource{A: [4]byte{192, 0, 2, 1}},
				}}
			}
			if answer, err := message.Pack(); err == nil {
				_, _ = packets.WriteTo(answer, from)
			}
		}
	}()
}

// resolver is a running resolver program and a client for it.
type resolver struct {
	*net.Resolver
	run   *exec.Cmd
	hosts string
	stop  func()
}

const hostsBefore = "127.0.0.1 localhost\n10.0.0.9 printer # by hand"

func startResolver(t *testing.T, node string, lastOctet int) resolver {
	t.Helper()
	dir, net8 := t.TempDir(), fmt.Sprintf("127.%d.%d.", 128+os.Getpid()%64, os.Getpid()/64%256)
	upstream, address := net8+fmt.Sprint(lastOctet), net8+fmt.Sprint(lastOctet+1)
	startUpstreamDNS(t, upstream)
	files := map[string]string{
		"hosts": hostsBefore, "resolv.conf": "nameserver " + address + "\nnameserver " + upstream + "\n",
		"nodes.json": `[{"node":"n0","address":"not.an.address"},{"node":"n1","address":"10.0.0.1","private":"100.80.0.1"},` +
			`{"node":"n2","address":"10.0.0.2","private":"100.80.0.2"},{"node":"n3","address":"10.0.0.3"}]`,
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	run := exec.Command(testenv.Program(t, "resolver/resolver"), "--node", node, "--nodes", filepath.Join(dir, "nodes.json"),
		"--address", address, "--hosts", filepath.Join(dir, "hosts"), "--resolv-conf", filepath.Join(dir, "resolv.conf"))
	run.Stderr = os.Stderr
	if err := run.Start(); err != nil {
		t.Fatal(err)
	}
	r := resolver{run: run, hosts: filepath.Join(dir, "hosts"),
		Resolver: &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, network, address+":53")
		}}}
	r.stop = func() {
		if run.ProcessState != nil {
			return
		}
		_ = run.Process.Signal(syscall.SIGTERM)
		if err := run.Wait(); err != nil {
			t.Errorf("resolver of %s exited with an error: %v", node, err)
		}
	}
	t.Cleanup(r.stop)
	eventually(t, "the resolver responds", func() error {
		_, err := r.LookupHost(t.Context(), "n1.mesh.")
		return err
	})
	return r
}

// The resolver answers queries for a node's name, including subdomains, with that node's address. It returns
// the private address only if both that node and the resolver's node have one. It forwards all other queries
// to the upstream DNS servers, and never to itself.
func TestResolverResolvesNodesAndForwardsOtherNames(t *testing.T) {
	t.Parallel()
	if os.Getuid() != 0 {
		t.Skip("binding port 53 requires root")
	}
	for i, node := range []string{"n1", "n3"} {
		names := startResolver(t, node, 1+2*i)
		for name, want := range map[string][]string{ // each name maps to the expected answers on n1 and on n3; n3 has no private address
			"n2.mesh.": {"100.80.0.2", "10.0.0.2"}, "web.N2.Mesh.": {"100.80.0.2", "10.0.0.2"}, "n3.mesh.": {"10.0.0.3", "10.0.0.3"},
			"example.org.": {"192.0.2.1", "192.0.2.1"}, "notmesh.": {"192.0.2.1", "192.0.2.1"},
		} {
			if got, err := names.LookupHost(t.Context(), name); err != nil || strings.Join(got, " ") != want[i] {
				t.Errorf("on %s, LookupHost(%s) = %v, %v; want %s", node, name, got, err, want[i])
			}
		}
		var unknown *net.DNSError
		if got, err := names.LookupHost(t.Context(), "n9.mesh."); !errors.As(err, &unknown) || !unknown.IsNotFound {
			t.Errorf("LookupHost of an unknown node = %v, %v; want not found", got, err)
		}
	}
}

// The resolver adds node names to the hosts file, removes them when it stops, and preserves all other lines.
func TestResolverMaintainsHostsFile(t *testing.T) {
	t.Parallel()
	if os.Getuid() != 0 {
		t.Skip("binding port 53 requires root")
	}
	names := startResolver(t, "n1", 11)
	read := func() string {
		t.Helper()
		text, err := os.ReadFile(names.hosts)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	eventually(t, "the hosts file lists the nodes", func() error {
		text := read()
		if !strings.HasPrefix(text, hostsBefore+"\n") || !strings.Contains(text, "\n100.80.0.1 n1.mesh\n100.80.0.2 n2.mesh\n10.0.0.3 n3.mesh\n") {
			return fmt.Errorf("hosts file:\n%s", text)
		}
		return nil
	})
	// A second resolver, such as another mesh's, cannot bind the address.
	second := exec.Command(names.run.Path, names.run.Args[1:]...)
	if out, err := second.CombinedOutput(); err == nil || !strings.Contains(string(out), "address already in use") {
		t.Errorf("second resolver = %s, %v; want address already in use", out, err)
	}
	if text := read(); !strings.Contains(text, "\n100.80.0.2 n2.mesh\n") {
		t.Errorf("a resolver that failed to start removed the node names:\n%s", text)
	}
	// Simulate a user who overwrites the end marker of the resolver's block in the hosts file with a new
	// entry.
	const byHand = "10.0.0.8 scanner\n"
	if err := os.WriteFile(names.hosts, []byte(strings.Replace(read(), "# mesh: end\n", byHand, 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the end marker is restored", func() error {
		if text := read(); !strings.HasSuffix(text, "# mesh: end\n") {
			return fmt.Errorf("hosts file:\n%s", text)
		}
		return nil
	})
	names.stop()
	if text := read(); text != hostsBefore+"\n"+byHand {
		t.Errorf("hosts file after stopping = %q, want only the user's entries", text)
	}
}
