package buildkitd

import (
	"context"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/build/buildkitd/relay"
)

func TestClientThatArrivesDuringAStopIsServedByTheNextDaemon(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.Mkdir(filepath.Dir(socketFile), 0o700); err != nil {
		t.Fatal(err)
	}
	d := Daemon{IdleTimeout: time.Millisecond, Relay: &relay.Relay{Log: slog.New(slog.DiscardHandler)}}
	stopping := make(chan struct{})
	arrived := make(chan struct{})
	starts := 0
	// Each daemon greets with its number. The first accepts connections until the client has arrived.
	run := func(ctx context.Context) error {
		starts++
		greeting := strconv.Itoa(starts)
		listener, err := net.Listen("unix", daemonSocketFile)
		if err != nil {
			return err
		}
		defer listener.Close()
		go func() {
			if conn, err := listener.Accept(); err == nil {
				io.WriteString(conn, greeting)
				conn.Close()
			}
		}()
		<-ctx.Done()
		if starts == 1 {
			close(stopping)
			<-arrived
		}
		return nil
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- d.serveOnDemand(ctx, run) }()
	select {
	case <-stopping:
	case err := <-done:
		t.Fatalf("serveOnDemand() = %v before the daemon was idle", err)
	}

	client, err := net.Dial("unix", socketFile)
	close(arrived)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if got, err := io.ReadAll(client); err != nil || string(got) != "2" {
		t.Errorf("greeting = %q, %v; want that of daemon 2", got, err)
	}
	cancel()
	if err := <-done; err != nil {
		t.Errorf("serveOnDemand() = %v, want nil", err)
	}
}
