package fleet_test

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"testing"

	meshcontroller "github.com/mesh-control/mesh/controller"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

const profiledChild = "controller"

// profile pushes one module and then all. It has no targets.
func profile(b *testing.B) {
	must(b, os.MkdirAll(*profileDir, 0o755))
	f := startFleet(b, program{name: "this checkout"}, newHosts(b), *fleetSize)
	defer f.stop()
	pushOneModule(f)
	all := f.pushBuilds(f.modules)
	b.Logf("all modules: %v; a peak of %.0f MiB; %d releases not fully checked", all, f.peakMiB(), f.uncheckedReleases())
	b.ReportMetric(0, "ns/op")
}

// profiler controls the profiles of a controller that runs in a copy of the test binary, because the real program has none.
type profiler struct {
	b        *testing.B
	requests io.Writer
	replies  *bufio.Reader
}

func newProfiledCommand(b *testing.B, args []string) (*exec.Cmd, *profiler) {
	cmd := testenv.Child(b, profiledChild, args...)
	requests, err := cmd.StdinPipe()
	must(b, err)
	replies, err := cmd.StdoutPipe()
	must(b, err)
	return cmd, &profiler{b: b, requests: requests, replies: bufio.NewReader(replies)}
}

func (p *profiler) start(name string) { p.toggle(name) }

// stop also lists the statements that PostgreSQL has spent the most time on. That time includes waiting for locks.
func (p *profiler) stop(name string, pool *store.Pool) {
	p.toggle(name)
	var statements []byte
	must(p.b, pool.QueryRow(p.b.Context(), `
SELECT string_agg(format(E'-- %s ms, %s calls, %s rows\n%s\n', round(total_exec_time), calls, rows, btrim(query, E'\n')), E'\n'
  ORDER BY total_exec_time DESC) FROM pg_stat_statements`).Scan(&statements))
	must(p.b, os.WriteFile(filepath.Join(*profileDir, name+".sql"), statements, 0o644))
}

func (p *profiler) toggle(name string) {
	_, err := fmt.Fprintln(p.requests, filepath.Join(*profileDir, name))
	must(p.b, err)
	_, err = p.replies.ReadString('\n')
	must(p.b, err)
}

func runProfiledController(...string) error {
	go func() {
		for requests := bufio.NewScanner(os.Stdin); requests.Scan(); {
			if err := writeProfiles(requests); err != nil {
				fmt.Fprintln(os.Stderr, "write profiles:", err)
				os.Exit(1)
			}
		}
	}()
	meshcontroller.Main()
	return nil
}

// writeProfiles profiles this process until the next request. The current one has the files' path, without an extension.
func writeProfiles(requests *bufio.Scanner) error {
	path := requests.Text()
	if err := writeAllocations(path + ".before.allocs"); err != nil {
		return err
	}
	var cpu bytes.Buffer
	if err := pprof.StartCPUProfile(&cpu); err != nil {
		return err
	}
	fmt.Println("started")
	requests.Scan()
	pprof.StopCPUProfile()
	if err := os.WriteFile(path+".cpu", cpu.Bytes(), 0o644); err != nil {
		return err
	}
	if err := writeAllocations(path + ".allocs"); err != nil {
		return err
	}
	fmt.Println("stopped")
	return nil
}

func writeAllocations(file string) error {
	runtime.GC() // the profile is as of the last collection
	var allocations bytes.Buffer
	if err := pprof.Lookup("allocs").WriteTo(&allocations, 0); err != nil {
		return err
	}
	return os.WriteFile(file, allocations.Bytes(), 0o644)
}
