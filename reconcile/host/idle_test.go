package host_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

// BenchmarkIdleHost measures the peak resident memory and CPU usage of an idle host with 20 running
// containers. Each iteration lasts 10 s.
func BenchmarkIdleHost(b *testing.B) {
	n := newNode(b)
	c := n.connectToBroker(testenv.NewPrivateBroker(b).BrokerInfo)
	n.config.ReportSeconds = 0 // use the default
	var resources []schema.Resource
	for i := range 20 {
		resources = append(resources, schema.Resource{
			ID: fmt.Sprintf("m%d/web", i), Type: schema.TypeContainer, Image: n.image, Command: []string{"idle"},
		})
	}
	config := filepath.Join(b.TempDir(), "config.json")
	check(b, host.SaveConfig(config, n.config))
	program := exec.Command(testenv.Program(b, "../../cmd/mesh-host"), "run", "--root", n.root, "--config", config)
	program.Stderr = b.Output()
	check(b, program.Start())
	defer func() {
		_ = program.Process.Signal(os.Interrupt)
		_ = program.Wait()
	}()
	c.push(n.nextDeclaration(resources...))
	eventually(b, "generation 1 is applied", func() bool { return c.lastReport().Applied == 1 })
	time.Sleep(5 * time.Second) // wait for the host to finish sending reports, so that it is idle when measured

	began, before := time.Now(), processCPUTime(b, program.Process.Pid)
	for b.Loop() {
		time.Sleep(10 * time.Second)
	}
	used := processCPUTime(b, program.Process.Pid) - before
	b.ReportMetric(100*used.Seconds()/time.Since(began).Seconds(), "%-of-a-core")
	b.ReportMetric(peakResidentMiB(b, program.Process.Pid), "MiB")
	b.ReportMetric(0, "ns/op")
}

// processCPUTime returns the user and system time of a process. A clock tick is 10 ms.
func processCPUTime(b *testing.B, pid int) time.Duration {
	b.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	check(b, err)
	_, rest, _ := strings.Cut(string(text), ") ")
	var ticks int64
	for _, field := range strings.Fields(rest)[11:13] {
		n, err := strconv.ParseInt(field, 10, 64)
		check(b, err)
		ticks += n
	}
	return time.Duration(ticks) * 10 * time.Millisecond
}

// peakResidentMiB returns the peak resident set size of a process.
func peakResidentMiB(b *testing.B, pid int) float64 {
	b.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	check(b, err)
	_, rest, _ := strings.Cut(string(text), "VmHWM:")
	kib, err := strconv.Atoi(strings.Fields(rest)[0])
	check(b, err)
	return float64(kib) / 1024
}
