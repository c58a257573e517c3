package testenv

import (
	"net"
	"syscall"
	"testing"
)

func TestNeighbourReachesLinkAddressButNotLoopback(t *testing.T) {
	t.Parallel()
	n := StartNeighbour(t)
	listener, err := net.Listen("tcp", n.LocalAddress+":0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	conn, err := n.Dial(t.Context(), "tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if from, _, _ := net.SplitHostPort(conn.LocalAddr().String()); from != n.RemoteAddress {
		t.Errorf("source address = %s, want %s", from, n.RemoteAddress)
	}
	elsewhere, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer elsewhere.Close()
	if conn, err := n.Dial(t.Context(), "tcp", elsewhere.Addr().String()); err == nil {
		_ = conn.Close()
		t.Error("the neighbour reached this machine's loopback")
	}
}

func TestOpenInNamespaceNeverUsesTheMainThread(t *testing.T) {
	n := StartNeighbour(t)
	for range 200 {
		thread, err := openInNamespace(n.namespaceFile(), func() (int, error) { return syscall.Gettid(), nil })
		must(t, err)
		if thread == syscall.Getpid() {
			t.Fatal("the main thread entered the neighbour's namespace")
		}
	}
}
