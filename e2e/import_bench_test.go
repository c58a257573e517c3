package e2e

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

const (
	wideRows, wideRowBytes = 2048, 1 << 20
	importMemoryTarget     = 100 // MB
)

func writeWideDump(b *testing.B) string {
	file, err := os.Create(filepath.Join(b.TempDir(), "wide.sql"))
	mustSucceed(b, err)
	defer file.Close()
	dump, body := bufio.NewWriter(file), strings.Repeat("x", wideRowBytes)
	fmt.Fprintln(dump, "-- PostgreSQL database dump\nCREATE TABLE wide (id int, body text COMPRESSION lz4);\nCOPY wide FROM stdin;")
	for id := range wideRows {
		fmt.Fprintf(dump, "%d\t%s\n", id, body)
	}
	fmt.Fprintln(dump, "\\.\n-- PostgreSQL database dump complete")
	mustSucceed(b, dump.Flush())
	return file.Name()
}

// statusMB returns a size from a process's status, or 0 if the process has ended.
func statusMB(pid, field string) (megabytes float64) {
	status, _ := os.ReadFile("/proc/" + pid + "/status")
	_, value, _ := strings.Cut(string(status), field+":")
	fmt.Sscan(value, &megabytes)
	return megabytes * 1024 / 1e6
}

// BenchmarkImport imports a 2 GiB dump once, and samples the memory of each Mesh process that it passes through. The target is
// for the private memory; the resident size also counts the pages of the executable.
func BenchmarkImport(b *testing.B) {
	l, dir := sharedMesh(b), b.TempDir()
	mustSucceed(b, os.WriteFile(filepath.Join(dir, "module.json"), []byte(`{"name": "bulk",
  "artifacts": {"shell": {"kind": "upstream", "reference": "local.mesh/busybox:1"}},
  "resources": [{"id": "app", "type": "container", "artifact": "shell", "command": ["sleep", "3600"], "stop-signal": "SIGKILL"}]}`), 0o644))
	l.mustRun("mesh", "launch", dir, "--with", "postgresql", "-y")
	defer l.mustRun("mesh", "rm", "bulk", "--delete-data", "--no-backup", "--confirm", "bulk")
	processes := map[string][]string{
		"host":       strings.Fields(l.mustRun("pgrep", "-f", "^[^ ]*mesh-host .*"+shared.dir)),
		"controller": strings.Fields(l.mustRun("docker", "top", l.listContainers("controller")[0].ID, "-o", "pid"))[1:],
	}

	var output strings.Builder
	cli := exec.Command(filepath.Join(shared.bin, "mesh"), "database", "import", "bulk", writeWideDump(b), "-y")
	cli.Env, cli.Stdout, cli.Stderr = commandEnvironment(), &output, &output
	b.ResetTimer()
	mustSucceed(b, cli.Start())
	processes["cli"] = []string{strconv.Itoa(cli.Process.Pid)}
	done, private, resident := make(chan error, 1), map[string]float64{}, map[string]float64{}
	go func() { done <- cli.Wait() }()
	for ; len(done) == 0; time.Sleep(20 * time.Millisecond) { // the kernel records no peak of private memory, so sample it
		for name, pids := range processes {
			for _, pid := range pids {
				private[name], resident[name] = max(private[name], statusMB(pid, "RssAnon")), max(resident[name], statusMB(pid, "VmRSS"))
			}
		}
	}
	b.StopTimer()
	b.Log(&output)
	mustSucceed(b, <-done)
	for name := range processes {
		b.ReportMetric(private[name], name+"-private-MB")
		b.ReportMetric(resident[name], name+"-resident-MB")
		if private[name] == 0 || private[name] > importMemoryTarget {
			b.Errorf("peak memory of the %s = %.0f MB, want at most %d", name, private[name], importMemoryTarget)
		}
	}
	if !strings.Contains(output.String(), "bulk: sent ") {
		b.Error("the import printed no progress")
	}
	if got := l.mustRun("mesh", "database", "shell", "bulk", "--", "-Atc", "SELECT sum(octet_length(body)) FROM wide"); got != fmt.Sprint(int64(wideRows*wideRowBytes)) {
		b.Errorf("imported bytes = %s, want %d rows of %d", got, wideRows, wideRowBytes)
	}
}
