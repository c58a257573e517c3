package relay

import (
	"context"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestDNSIsServedAfterAReadError(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	socket, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(err)
	must(socket.SetReadDeadline(time.Unix(1, 0))) // makes every read fail
	var log testenv.Buffer
	r, stopped := &Relay{Log: slog.New(slog.NewTextHandler(&log, nil))}, make(chan struct{})
	go func() {
		defer close(stopped)
		r.answerDNSQueries(t.Context(), socket, func(_ context.Context, query []byte) []byte { return query })
	}()
	defer func() { _ = socket.Close(); <-stopped }()
	testenv.Eventually(t, testenv.Timeout, "the error is logged", func() bool {
		select {
		case <-stopped:
			t.Fatal("the relay stopped reading queries")
		default:
		}
		return log.String() != ""
	})
	must(socket.SetReadDeadline(time.Time{}))

	client, err := net.Dial("udp4", socket.LocalAddr().String())
	must(err)
	defer client.Close()
	must(client.SetDeadline(time.Now().Add(testenv.Timeout)))
	_, err = client.Write([]byte("query"))
	must(err)
	response := make([]byte, maxDNSMessage)
	if n, err := client.Read(response); string(response[:n]) != "query" {
		t.Errorf("response = %q, %v; want the query echoed", response[:n], err)
	}
}
