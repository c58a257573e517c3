package deploy

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host"
)

// BenchmarkRunners compares the host with the last one that applied its whole node in one pass.
func BenchmarkRunners(b *testing.B) {
	baseline, current := installRelease(b, testenv.Version4), installCurrent(b)
	b.Run("CachedFiles", func(b *testing.B) { benchmarkCachedFiles(b, baseline, current) })
	for _, m := range []*mesh{baseline, current} {
		if _, failures := m.runOnAllSites(b, "launch"); len(failures) > 0 {
			b.Fatalf("%d launches of %s failed, the first with: %v", len(failures), m.version, failures[0])
		}
	}
	b.Run("TwentyBuiltModules", func(b *testing.B) { benchmarkBuiltModules(b, baseline, current) })
	b.Run("IdleHost", func(b *testing.B) { benchmarkIdleHosts(b, baseline, current) })
}

// benchmarkBuiltModules compares the fastest rounds, which other load on the machine has affected least.
func benchmarkBuiltModules(b *testing.B, baseline, current *mesh) {
	const rounds, target = 2, 0.6
	t := timings{}
	for b.Loop() {
		for range rounds {
			for _, m := range []*mesh{baseline, current} {
				t[m.version] = append(t[m.version], m.deployNewConfig(b))
			}
		}
	}
	before, now := slices.Min(t[baseline.version]), slices.Min(t[current.version])
	b.Logf("rounds: %v", map[string][]time.Duration(t))
	b.ReportMetric(before.Seconds(), "s-"+baseline.version)
	b.ReportMetric(now.Seconds(), "s-"+current.version)
	reportRatio(b, "time", baseline, now.Seconds()/before.Seconds(), target)
}

// deployNewConfig replaces the containers of all sites at once, without a build.
func (m *mesh) deployNewConfig(b *testing.B) time.Duration {
	variable := fmt.Sprint("ROUND=", time.Now().UnixNano())
	running := map[string]<-chan error{}
	for i := range modules {
		m.run(b, "config", "set", siteName(i), variable, "--plain")
	}
	start := time.Now()
	for i := range modules {
		running[siteName(i)] = m.start("deploy", siteName(i), siteName(i), "--keep-build")
	}
	for _, done := range running {
		must(b, <-done)
	}
	took := time.Since(start)
	for site := range running {
		env, err := output(m.docker("inspect", "--format", "{{.Config.Env}}", "mesh."+m.node()+"."+site+".server"))
		must(b, err)
		if !strings.Contains(env, variable) {
			b.Fatalf("%s of %s: environment = %s, want %s", site, m.version, env, variable)
		}
	}
	return took
}

// benchmarkIdleHosts watches both hosts during the same minute.
func benchmarkIdleHosts(b *testing.B, baseline, current *mesh) {
	// The Go runtime collects garbage and returns memory within about two minutes of the last deploy.
	time.Sleep(150 * time.Second)
	cpu := map[*mesh]float64{baseline: -baseline.hostSeconds(b), current: -current.hostSeconds(b)}
	for b.Loop() {
		time.Sleep(time.Minute) // the interval being measured
	}
	memory := map[*mesh]float64{}
	for m := range cpu {
		cpu[m] += m.hostSeconds(b)
		memory[m] = m.hostMiB(b, "VmRSS")
		b.Logf("%s: %.2f s of CPU time, %.1f MiB, of which %.1f MiB are pages of files", m.version, cpu[m], memory[m], m.hostMiB(b, "RssFile"))
		b.ReportMetric(1000*cpu[m]/float64(b.N), "ms-CPU-per-minute-"+m.version)
		b.ReportMetric(memory[m], "MiB-"+m.version)
	}
	reportRatio(b, "CPU", baseline, cpu[current]/cpu[baseline], 1)
	reportRatio(b, "memory", baseline, memory[current]/memory[baseline], 1)
}

func reportRatio(b *testing.B, name string, baseline *mesh, ratio, target float64) {
	b.ReportMetric(ratio, name+"-of-"+baseline.version)
	b.ReportMetric(0, "ns/op")
	if ratio > target {
		b.Errorf("%s is %.3f of that of %s, want at most %.2f", name, ratio, baseline.version, target)
	}
}

// readHostProcess returns a file from the host's directory in /proc.
func (m *mesh) readHostProcess(b *testing.B, name string) string {
	pid := host.Running(host.NewLayout(filepath.Join(m.dir, "node")))
	text, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), name))
	must(b, err)
	return string(text)
}

// hostSeconds returns the user and system time of the host. A clock tick is 10 ms.
func (m *mesh) hostSeconds(b *testing.B) (seconds float64) {
	_, rest, _ := strings.Cut(m.readHostProcess(b, "stat"), ") ")
	for _, field := range strings.Fields(rest)[11:13] {
		ticks, err := strconv.ParseFloat(field, 64)
		must(b, err)
		seconds += ticks / 100
	}
	return seconds
}

func (m *mesh) hostMiB(b *testing.B, field string) float64 {
	_, rest, _ := strings.Cut(m.readHostProcess(b, "status"), field+":")
	kib, err := strconv.ParseFloat(strings.Fields(rest)[0], 64)
	must(b, err)
	return kib / 1024
}
