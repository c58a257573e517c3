package ingress

import (
	"errors"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestListenerFailsOnlyWhenClosed(t *testing.T) {
	socket, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	if err := socket.SetDeadline(time.Unix(1, 0)); err != nil { // makes every accept fail
		t.Fatal(err)
	}
	var log testenv.Buffer
	l, result := &listener{TCPListener: socket, log: slog.New(slog.NewTextHandler(&log, nil))}, make(chan error, 1)
	go func() {
		_, err := l.Accept()
		result <- err
	}()
	testenv.Eventually(t, testenv.Timeout, "an accept fails", func() bool { return log.String() != "" || len(result) > 0 })
	socket.Close()
	if err := <-result; !errors.Is(err, net.ErrClosed) {
		t.Errorf("Accept = %v, want %v", err, net.ErrClosed)
	}
}
