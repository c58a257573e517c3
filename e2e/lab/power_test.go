package lab

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/lab"
)

// m1 (the control plane) and m2 (a database) lose power together, and must recover without operator action.
func TestNodesRecoverFromPowerCut(t *testing.T) {
	f := sharedFleet(t)
	f.deployDatabaseAndClient()
	f.deployModule(f.m2, "page", "text=still here")
	f.waitAllApplied()
	database := func() string {
		return f.mustRun(f.m2, "docker", "ps", "-q", "--no-trunc", "--filter", "label=mesh.module=postgres")
	}
	before := database()
	for _, m := range []*lab.Machine{f.m1, f.m2} {
		f.must(m.Kill())
	}
	if out, err := f.tryRun(f.m3, "curl", "-fsS", "--max-time", "2", "http://m2:8095/"); err == nil {
		t.Fatalf("a stopped machine responded with %q", out)
	}
	for _, m := range []*lab.Machine{f.m1, f.m2} {
		f.must(m.Start(t.Context()))
	}
	f.waitFor("m2 serves the page", func() bool { return f.httpGet(f.m2, f.m3, 8095) == "still here" })
	f.waitFor("the controller responds", func() bool { _, err := f.tryRun(f.m1, "mesh", "status"); return err == nil })
	f.waitAllApplied()
	f.waitFor("a builder is connected", func() bool { return f.builderConnected(f.m1) || f.builderConnected(f.m2) })
	f.waitFor("the database is running with its data", func() bool {
		if database() != before {
			return false
		}
		f.runMesh("restart", "asker", "--node", "m3", "-y")
		// Each attempt adds a start, even if the logs are read before asker prints the count.
		return regexp.MustCompile(`started ([2-9]|\d\d+) times`).MatchString(f.runMesh("logs", "asker"))
	})
}

// `mesh-lab up` is killed twice while it creates a second lab. A third run must finish creating that lab, and
// Down must then leave nothing behind.
func TestLabRecoversFromKilledUpAndLeavesNothing(t *testing.T) {
	f := sharedFleet(t)
	name := "beside-" + strconv.Itoa(os.Getpid())
	named, err := lab.Named(name)
	f.must(err)
	t.Cleanup(func() { f.must(named.Down(context.Background())) })
	programs := filepath.Join(lab.Root, f.lab.Name, "usr/local/bin")
	up := func() *exec.Cmd {
		cmd := exec.Command(filepath.Join(programs, "mesh-lab"), "--name", name, "up", "2", "--programs", programs, "--checkout", "../..")
		cmd.Env = os.Environ()
		return cmd
	}
	for _, after := range []time.Duration{300 * time.Millisecond, time.Second} {
		cmd := up()
		var output bytes.Buffer
		cmd.Stdout, cmd.Stderr = &output, &output
		f.must(cmd.Start())
		time.Sleep(after) // let mesh-lab up run partway before it is killed
		_ = cmd.Process.Signal(syscall.SIGKILL)
		_ = cmd.Wait()
	}
	if out, err := up().CombinedOutput(); err != nil {
		t.Fatalf("mesh-lab up after the kills: %v: %s", err, out)
	}
	second, err := lab.Open(name)
	f.must(err)
	for _, m := range second.Machines() {
		if !m.Status(t.Context()).Running {
			t.Errorf("%s is not running", m.Name)
		}
	}
	address := second.Machines()[0].Address
	f.must(second.Down(context.Background()))

	subnet := address[:strings.LastIndex(address, ".")]
	for kind, command := range map[string]string{
		"interfaces": "ip address", "rules": "iptables-save", "processes": "cat /proc/[0-9]*/cmdline | tr '\\0' ' '",
		"files": "ls " + lab.Root, "control groups": "find /sys/fs/cgroup -name " + name,
	} {
		out, _ := exec.Command("sh", "-c", command).CombinedOutput()
		if strings.Contains(string(out), subnet+".") || strings.Contains(string(out), lab.Root+"/"+name) ||
			(kind == "files" && strings.Contains(string(out), name)) || (kind == "control groups" && len(out) > 0) {
			t.Errorf("%s remain after Down:\n%s", kind, out)
		}
	}
	if !f.m1.Status(t.Context()).Running {
		t.Error("removing the second lab stopped the first")
	}
}
