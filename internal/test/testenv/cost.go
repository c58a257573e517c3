package testenv

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// Cost is a process's wall time, CPU time and peak memory in bytes.
type Cost struct {
	Time, Processor time.Duration
	Memory          int64
}

// MiB returns the peak memory in mebibytes.
func (c Cost) MiB() float64 { return float64(c.Memory) / (1 << 20) }

// Measure runs cmd and returns its wall time, CPU time and peak memory. Peak memory is exact for a command
// from [Child]. For other commands it is an upper bound, because the kernel includes the test process's
// memory at the time of the fork.
func Measure(t testing.TB, cmd *exec.Cmd) Cost {
	t.Helper()
	var stderr Buffer
	cmd.Stderr = &stderr
	peak := filepath.Join(t.TempDir(), "peak")
	cmd.Env = append(cmd.Environ(), peakVariable+"="+peak, "GOGC=100", "GOMEMLIMIT=off") // measure with the default GOGC, which scripts/test overrides
	start := time.Now()
	if err := cmd.Run(); err != nil {
		t.Fatalf("%s: %v: %s", cmd.Path, err, stderr.String())
	}
	c := Cost{Time: time.Since(start), Processor: cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()}
	if text, err := os.ReadFile(peak); err == nil {
		c.Memory, _ = strconv.ParseInt(string(text), 10, 64)
	} else {
		usage, _ := cmd.ProcessState.SysUsage().(*syscall.Rusage)
		c.Memory = usage.Maxrss << 10
	}
	return c
}

// Costs collects the time and memory measurements from repeated runs of a benchmarked command.
type Costs []Cost

// Measure runs cmd and appends its time and memory usage to c.
func (c *Costs) Measure(t testing.TB, cmd *exec.Cmd) {
	t.Helper()
	*c = append(*c, Measure(t, cmd))
}

// Report emits the median wall time and the highest peak memory as benchmark metrics. It also emits the
// median wall and CPU times relative to a baseline program. baselineName identifies that program in the
// metric names.
func (c Costs) Report(b *testing.B, baselineName string, baseline Costs) {
	b.ReportMetric(c.median(Cost.wallSeconds), "s")
	b.ReportMetric(baseline.median(Cost.wallSeconds), "s-"+baselineName)
	b.ReportMetric(c.median(Cost.wallSeconds)/baseline.median(Cost.wallSeconds), "of-"+baselineName)
	b.ReportMetric(c.median(Cost.cpuSeconds)/baseline.median(Cost.cpuSeconds), "of-"+baselineName+"-cpu")
	b.ReportMetric(slices.MaxFunc(c, func(a, b Cost) int { return cmp.Compare(a.Memory, b.Memory) }).MiB(), "MiB")
	b.ReportMetric(0, "ns/op")
}

func (c Cost) wallSeconds() float64 { return c.Time.Seconds() }
func (c Cost) cpuSeconds() float64  { return c.Processor.Seconds() }

func (c Costs) median(metric func(Cost) float64) float64 {
	var all []float64
	for _, cost := range c {
		all = append(all, metric(cost))
	}
	slices.Sort(all)
	return (all[(len(all)-1)/2] + all[len(all)/2]) / 2
}

const (
	childVariable = "MESH_TEST_CHILD"
	peakVariable  = "MESH_TEST_PEAK"
)

// RunChildIfRequested runs the named handler and exits if this process was started by [Child]. Call it first in
// TestMain.
func RunChildIfRequested(handlers map[string]func(args ...string) error) {
	name := os.Getenv(childVariable)
	if name == "" {
		return
	}
	err := handlers[name](os.Args[1:]...)
	if file := os.Getenv(peakVariable); file != "" && err == nil {
		var peak int64
		if peak, err = peakMemory("self"); err == nil {
			err = os.WriteFile(file, strconv.AppendInt(nil, peak, 10), 0o600)
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// Child returns a command that runs the test binary as a subprocess. name selects the function that it runs,
// from those passed to [RunChildIfRequested].
func Child(t testing.TB, name string, args ...string) *exec.Cmd {
	t.Helper()
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(program, args...)
	cmd.Env = append(os.Environ(), childVariable+"="+name)
	return cmd
}

// ticksPerSecond is the kernel's USER_HZ on all supported architectures.
const ticksPerSecond = 100

// ProcessCost returns the CPU time and peak memory of a running process.
func ProcessCost(t testing.TB, pid int) Cost {
	t.Helper()
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		t.Fatal(err)
	}
	// In /proc/PID/stat, field 2 is the program's name in parentheses; fields 14 and 15 are user and system
	// time.
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	user, _ := strconv.ParseInt(string(fields[11]), 10, 64)
	system, _ := strconv.ParseInt(string(fields[12]), 10, 64)
	peak, err := peakMemory(strconv.Itoa(pid))
	if err != nil {
		t.Fatal(err)
	}
	return Cost{Processor: time.Duration(user+system) * time.Second / ticksPerSecond, Memory: peak}
}

// peakMemory returns a running process's peak resident memory in bytes.
func peakMemory(process string) (int64, error) {
	status, err := os.ReadFile("/proc/" + process + "/status")
	if err != nil {
		return 0, err
	}
	var kilobytes int64
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	if _, err := fmt.Sscan(peak, &kilobytes); err != nil {
		return 0, fmt.Errorf("read peak memory of process %s: %w", process, err)
	}
	return kilobytes << 10, nil
}
