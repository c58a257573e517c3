package netfilter

import (
	"context"
	"errors"
	"net"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/network/egress"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// wantRefused also checks that the client need not wait for a timeout.
func (n namespace) wantRefused(servers ...string) {
	n.t.Helper()
	for _, server := range servers {
		ctx, cancel := context.WithTimeout(n.t.Context(), 10*time.Second)
		conn, err := n.Dial(ctx, "tcp", server)
		cancel()
		if err == nil {
			conn.Close()
		}
		if !errors.Is(err, syscall.ECONNREFUSED) {
			n.t.Errorf("connect to %s: error = %v, want a refusal", server, err)
		}
	}
}

// receivesDatagram reports whether a datagram from sender arrives at an address of n.
func (n namespace) receivesDatagram(sender namespace, address string) bool {
	n.t.Helper()
	var socket net.PacketConn
	n.call(func() (err error) {
		socket, err = net.ListenPacket("udp", address)
		return err
	})
	defer socket.Close()
	sender.call(func() error {
		conn, err := net.Dial("udp", address)
		if err != nil {
			return err
		}
		_, _ = conn.Write([]byte("x")) // fails if the sender's own machine drops it
		return conn.Close()
	})
	_ = socket.SetReadDeadline(time.Now().Add(500 * time.Millisecond))
	_, _, err := socket.ReadFrom(make([]byte, 1))
	return err == nil
}

func TestIsolationBlocksOnlyConnectionsThatLeaveTheMachine(t *testing.T) {
	server := namespace{testenv.StartUnconnectedNeighbour(t), t}
	production := server.attach("eth0", "1")
	app := server.attach("docker0", "2")
	lan := server.attach("br-lan", "3")
	database := server.attach("br-0123456789ab", "4")
	server.shell(`sysctl -qw net.ipv4.ip_forward=1; iptables -t nat -A PREROUTING -d 10.0.1.1 -p tcp --dport 8080 -j DNAT --to 10.0.2.2`)
	server.listen(":22")
	app.listen(":8080")
	database.listen(":5432")
	production.listen(":443", ":2049")
	lan.listen(":443")
	isolation := Isolation(t.TempDir())

	server.call(isolation.Enforce) // not required yet
	app.wantReach(true, "10.0.1.2:443", "10.0.3.2:443")
	server.wantReach(true, "10.0.1.2:443", "[fd00:1::2]:443")
	if !production.receivesDatagram(app, "10.0.1.2:51820") {
		t.Error("a container's datagram is lost without the isolation")
	}

	server.call(isolation.Require)
	app.wantRefused("10.0.1.2:443", "10.0.1.2:2049", "10.0.3.2:443")
	server.wantRefused("10.0.1.2:443", "[fd00:1::2]:443", "10.0.3.2:443")
	for name, sender := range map[string]namespace{"a container": app, "the machine": server} {
		if production.receivesDatagram(sender, "10.0.1.2:51820") {
			t.Errorf("a datagram of %s has left the machine", name)
		}
	}
	if !production.receivesDatagram(server, "10.0.1.2:53") {
		t.Error("the machine cannot reach its name server")
	}
	app.wantReach(true, "10.0.1.1:22", "10.0.4.2:5432")
	server.wantReach(true, "10.0.1.1:22", "10.0.2.2:8080", "10.0.1.2:2049")
	production.wantReach(true, "10.0.1.1:22", "[fd00:1::1]:22", "10.0.1.1:8080")

	server.call(func() error {
		conn, err := egress.Dial(t.Context(), "tcp", "10.0.1.2:443")
		if err != nil {
			return err
		}
		return conn.Close()
	})
	connect := func() *exec.Cmd { return exec.CommandContext(t.Context(), "bash", "-c", ": </dev/tcp/10.0.1.2/443") }
	server.call(func() error { // a child inherits the thread's namespace
		if connect().Run() == nil {
			return errors.New("a command without the exemption has connected")
		}
		exempt := connect()
		egress.Exempt(exempt)
		return exempt.Run()
	})

	server.shell("nft flush ruleset") // as a reboot does
	app.wantReach(true, "10.0.1.2:443")
	server.call(isolation.Enforce)
	app.wantRefused("10.0.1.2:443")

	server.call(isolation.Lift)
	app.wantReach(true, "10.0.1.2:443")
}
