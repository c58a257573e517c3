package e2e

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"
	"time"
)

// meshWithIngress returns the shared mesh, with an ingress on ports of its own, and with curl set to trust it.
func meshWithIngress(t testing.TB) testMesh {
	t.Helper()
	l := sharedMesh(t)
	l.mustRun("mesh", "build", "ingress")
	l.mustRun("mesh", "assign", "ingress", "--node", node, "--set", "http-port="+strconv.Itoa(httpPort), "--set", "https-port="+strconv.Itoa(httpsPort))
	l.mustRun("mesh", "deploy", "ingress", "-y")
	l.mustRun("sh", "-ec", `cd; mesh cert ca >ca.pem; printf '%s\n' fail silent show-error 'noproxy *' "cacert $PWD/ca.pem" >.curlrc`)
	return l
}

func TestLaunchNeedsOnlyADirectory(t *testing.T) { meshWithIngress(t).runScript("launch") }

func TestLongLaunchFromEachKindOfSource(t *testing.T) { meshWithIngress(t).runScript("launch_sources") }

func TestLongLaunchedDataStaysUntilItIsDeleted(t *testing.T) {
	meshWithIngress(t).runScript("launch_data")
}

// newSite returns a directory with a static site.
func newSite(t testing.TB, name, page string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), name)
	if err := os.CopyFS(dir, fstest.MapFS{"index.html": {Data: []byte(page)}}); err != nil {
		t.Fatal(err)
	}
	return dir
}

// The command is killed after each line of its progress.
func TestLongInterruptedLaunchResumes(t *testing.T) {
	l := meshWithIngress(t)
	for lines, finished := 1, false; !finished; lines++ {
		dir := newSite(t, "resumed", strconv.Itoa(lines))
		launch := exec.CommandContext(t.Context(), filepath.Join(shared.bin, "mesh"), "launch", dir, "-y")
		output, err := launch.StdoutPipe()
		if launch.Env, launch.Stderr = commandEnvironment(), launch.Stdout; err != nil || launch.Start() != nil {
			t.Fatalf("start mesh launch: %v", err)
		}
		progress := bufio.NewScanner(output)
		for range lines {
			finished = !progress.Scan()
		}
		_ = launch.Process.Kill() // it may have exited
		_ = launch.Wait()
		printed := strings.Fields(l.mustRun("mesh", "launch", dir, "-y"))
		modules, repositories := l.mustRun("mesh", "module", "ls"), l.mustRun("mesh", "repo", "ls")
		if strings.Count(modules, "\nresumed") != 1 || strings.Count(repositories, "resumed") != 1 || len(l.listContainers("resumed")) != 1 {
			t.Errorf("after %q, want one module, repository and container:\n%s\n%s", progress.Text(), modules, repositories)
		}
		if page := l.mustRun("curl", printed[len(printed)-1]); page != strconv.Itoa(lines) {
			t.Errorf("after %q, the page is %q, want %d", progress.Text(), page, lines)
		}
		l.mustRun("mesh", "rm", "resumed", "-y")
	}
}

// BenchmarkLaunch measures mesh launch of a new static site, which ends with its first answer over HTTPS.
func BenchmarkLaunch(b *testing.B) {
	const target = 5 * time.Second
	l := meshWithIngress(b)
	var took []time.Duration
	for b.Loop() {
		for range 5 {
			name := fmt.Sprint("launched-", len(took))
			dir, start := newSite(b, name, name), time.Now()
			l.mustRun("mesh", "launch", dir, "-y")
			took = append(took, time.Since(start))
			l.mustRun("mesh", "rm", name, "-y")
		}
	}
	slices.Sort(took)
	median := took[len(took)/2]
	b.ReportMetric(median.Seconds(), "s-median")
	b.ReportMetric(took[len(took)-1].Seconds(), "s-at-most")
	if b.ReportMetric(0, "ns/op"); median > target {
		b.Errorf("the median launch took %s, want at most %s", median, target)
	}
}
