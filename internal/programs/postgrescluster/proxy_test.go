package postgrescluster

import (
	"context"
	"io"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestForwarderWaitsForLeaderAndDropsTheOldOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &forwarder{log: slog.New(slog.DiscardHandler), dial: func(_ context.Context, leader node) (net.Conn, error) {
			near, far := net.Pipe()
			go func() { // responds to each byte with its name
				for _, err := far.Read([]byte{0}); err == nil; _, err = far.Read([]byte{0}) {
					_, _ = io.WriteString(far, leader.Name)
				}
			}()
			return near, nil
		}}
		connect := func() net.Conn {
			client, accepted := net.Pipe()
			go f.forward(accepted)
			return client
		}
		wantServer := func(client net.Conn, want string) {
			t.Helper()
			name := make([]byte, 2)
			_, _ = client.Write([]byte{0})
			if n, _ := client.Read(name); string(name[:n]) != want {
				t.Errorf("server = %q, want %q", name[:n], want)
			}
		}
		first := connect()
		time.Sleep(leaderTimeout / 2) // simulated time, in which the client waits for a leader
		f.follow(node{Name: "n1"})
		wantServer(first, "n1")
		f.follow(node{}) // n1 only responds slowly
		wantServer(first, "n1")
		second := connect()
		f.follow(node{Name: "n2"})
		wantServer(second, "n2")
		wantServer(first, "")
		second.Close()
	})
}
