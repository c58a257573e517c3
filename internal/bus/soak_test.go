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
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

// Not parallel, because it measures the process's goroutines and heap.
func TestSoakReconnectDoesNotLeakOrFloodLog(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go func() { // close each connection immediately, so that the client gets repeated errors with different port numbers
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
		Reload: func() (schema.Credential, error) {
			attempts.Add(1)
			return schema.Credential{URL: address, Fingerprint: "sha256:00"}, nil
		},
	})
	defer conn.Close()
	usage := func() (goroutines int, heap uint64) {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return runtime.NumGoroutine(), m.HeapAlloc
	}
	waitAttempts := func(n int64) {
		t.Helper()
		testenv.Eventually(t, testenv.Timeout, fmt.Sprint(n, " connection attempts"), func() bool { return attempts.Load() >= n })
	}
	waitAttempts(100)
	goroutines, heap := usage()
	soaking := testenv.Soaking(t, 1)
	for round := 0; soaking(round); round++ {
		waitAttempts(attempts.Load() + 1000)
	}
	// Allow for the goroutines of a handshake in progress.
	if after, grown := usage(); after > goroutines+10 || grown > heap+1<<20 {
		t.Errorf("after %d attempts: %d goroutines and %d heap bytes, want about %d and %d", attempts.Load(), after, grown, goroutines, heap)
	}
	if lines := len(logged.Lines()); lines == 0 || lines > 12 {
		t.Errorf("%d attempts logged %d lines, want 1 to 12:\n%s", attempts.Load(), lines, logged.String()[:min(2000, len(logged.String()))])
	}
}
