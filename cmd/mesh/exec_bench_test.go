package main

import (
	"crypto/sha256"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// BenchmarkExecStream passes 1 GiB each way through the real CLI, controller, host and engine, on one machine. The
// times include generating and hashing the data.
func BenchmarkExecStream(b *testing.B) {
	const size, maxMiB = 1 << 30, 100
	c := newHostFixture(b)
	c.deployApp("1", "exec sleep 1000")
	o, controller := c.startController(b)
	program := testenv.Program(b, ".")
	idleController, idleHost := testenv.ProcessCost(b, controller.Process.Pid), testenv.ProcessCost(b, c.hostPID())

	sum := checksum(noise(size))
	for _, direction := range []struct {
		name  string
		args  []string
		input int64
		want  string // checksum of the output
	}{
		{"upload", []string{"checksum"}, size, checksum(strings.NewReader("started [checksum]\n" + sum + "\n"))},
		{"download", []string{"noise", fmt.Sprint(size)}, 0, checksum(strings.NewReader(fmt.Sprintf("started [noise %d]\n", size)), noise(size))},
	} {
		b.Run(direction.name, func(b *testing.B) {
			b.SetBytes(size)
			var cli testenv.Cost
			for b.Loop() {
				hash := sha256.New()
				cmd := exec.CommandContext(b.Context(), program, append([]string{"--context", o.context, "exec", "app", "--", "/app"}, direction.args...)...)
				// Read the CLI's peak just before it finishes. The figure that wait4 reports includes this process's memory.
				nearEnd := &milestone{remaining: size - size/100, reached: func() { cli = testenv.ProcessCost(b, cmd.Process.Pid) }}
				cmd.Stdin, cmd.Stdout, cmd.Stderr = io.TeeReader(noise(direction.input), nearEnd), io.MultiWriter(hash, nearEnd), b.Output()
				if err := cmd.Run(); err != nil || fmt.Sprintf("%x", hash.Sum(nil)) != direction.want {
					b.Fatalf("mesh exec: %v; checksum of the output = %x, want %s", err, hash.Sum(nil), direction.want)
				}
			}
			for name, peak := range map[string]testenv.Cost{
				"CLI": cli, "controller": testenv.ProcessCost(b, controller.Process.Pid), "host": testenv.ProcessCost(b, c.hostPID()),
				"controller-before": idleController, "host-before": idleHost,
			} {
				b.ReportMetric(peak.MiB(), "MiB-"+name)
				if peak.MiB() > maxMiB {
					b.Errorf("peak memory of the %s = %.0f MiB, want at most %d", name, peak.MiB(), maxMiB)
				}
			}
		})
	}
}

// milestone is a writer that calls reached once it has been given a number of bytes.
type milestone struct {
	mu        sync.Mutex
	remaining int
	reached   func()
}

func (m *milestone) Write(p []byte) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.remaining > 0 && m.remaining <= len(p) {
		m.reached()
	}
	m.remaining -= len(p)
	return len(p), nil
}
