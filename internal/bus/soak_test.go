package bus_test

import (
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/testenv"
)

// Not parallel: it counts what the process holds.
func TestSoakABrokerThatStaysAwayCostsNothing(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go func() { // something answers, and hangs up: the other end's port is another each time
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			conn.Close()
		}
	}()
	var attempts atomic.Int64
	var logged testenv.Buffer
	address := "amqps://somebody:secret@" + listener.Addr().String() + "/"
	conn := bus.Dial(t.Context(), bus.Config{
		URL: address, Fingerprints: []string{"sha256:00"}, Name: t.Name(), MaxBackoff: time.Millisecond,
		Log: slog.New(slog.NewTextHandler(&logged, nil)),
		Renewed: func() (string, []string, error) {
			attempts.Add(1)
			return address, []string{"sha256:00"}, nil
		},
	})
	defer conn.Close()
	held := func() (goroutines int, heap uint64) {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return runtime.NumGoroutine(), m.HeapAlloc
	}
	until := func(n int64) {
		t.Helper()
		testenv.Eventually(t, testenv.Timeout, fmt.Sprint(n, " connection attempts"), func() bool { return attempts.Load() >= n })
	}
	until(100)
	goroutines, heap := held()
	soaking := testenv.Soaking(t, 1)
	for round := 0; soaking(round); round++ {
		until(attempts.Load() + 1000)
	}
	// A handshake under way has a few.
	if after, grown := held(); after > goroutines+10 || grown > heap+1<<20 {
		t.Errorf("after %d attempts it holds %d goroutines and %d bytes, after 100 it held %d and %d", attempts.Load(), after, grown, goroutines, heap)
	}
	if lines := len(logged.Lines()); lines == 0 || lines > 12 {
		t.Errorf("%d attempts are %d lines of log:\n%s", attempts.Load(), lines, logged.String()[:min(2000, len(logged.String()))])
	}
}
