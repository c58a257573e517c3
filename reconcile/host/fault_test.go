package host_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

// faultHostArg is the argument that makes the test binary act as a host that crashes at a chosen point; see
// applyAndCrashAtFaultPoint.
const faultHostArg = "fault-host"

// applyAndCrashAtFaultPoint applies a declaration and kills its own process on reaching a fault injection
// point. args are the root directory, the configuration file, the declaration file and the point's name.
func applyAndCrashAtFaultPoint(args []string) {
	fail := func(err error) {
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}
	config, err := host.LoadConfig(args[1])
	fail(err)
	config.Fault = func(p host.Point) {
		if p == host.Point(args[3]) {
			_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
			select {}
		}
	}
	h, err := host.Open(config, host.NewLayout(args[0]), slog.New(slog.NewTextHandler(os.Stderr, nil)))
	fail(err)
	go h.Serve(context.Background())
	data, err := os.ReadFile(args[2])
	fail(err)
	fail(h.Accept(args[2], data))
	_, _, err = h.Converge(context.Background())
	fail(err)
}

// crashHostDuringApply applies d in a host subprocess, which kills itself when it reaches the given point. It
// then reopens the host, as after a restart.
func (n *node) crashHostDuringApply(point host.Point, d schema.Declaration) {
	n.t.Helper()
	n.closeHost()
	dir := n.t.TempDir()
	config, declaration := filepath.Join(dir, "config.json"), filepath.Join(dir, "declaration.json")
	check(n.t, host.SaveConfig(config, n.config))
	check(n.t, os.WriteFile(declaration, encodeJSON(n.t, d), 0o600))
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, os.Args[0], faultHostArg, n.root, config, declaration, string(point))
	// Write to a file: with a pipe, Run would wait for processes that outlive the host.
	out, err := os.Create(filepath.Join(dir, "out"))
	check(n.t, err)
	defer out.Close()
	cmd.Stdout, cmd.Stderr = out, out
	err = cmd.Run()
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
		text, _ := os.ReadFile(out.Name())
		n.t.Fatalf("the host was not killed at %s: %v\n%s", point, err, text)
	}
	n.openHost()
}

// twoModuleVersions returns two versions of a test module. Updating from the first to the second exercises
// the host's fault injection points. The container serves HTTP by default; a non-empty secondCommand replaces
// its command in the second version.
func (n *node) twoModuleVersions(secondCommand string) (one, two []schema.Resource) {
	web, service := testenv.FreePort(n.t), testenv.FreePort(n.t)
	program := appBinary(n.t)
	version := func(v string) []schema.Resource {
		source, digest := n.pushArchive(map[string]string{"app*": program, "version": v})
		command := []string{"serve", fmt.Sprintf("127.0.0.1:%d", web), "/config/version"}
		if v == "2" && secondCommand != "" {
			command = []string{secondCommand, "3"}
		}
		return []schema.Resource{
			{ID: "m/config", Type: schema.TypeFile, Path: "/etc/mesh/m/version", Content: new(v)},
			{ID: "m/tree", Type: schema.TypeArchive, Path: "/srv/tree", Source: source, Digest: digest},
			{
				ID: "m/web", Type: schema.TypeContainer, Image: n.image, Command: command, Env: map[string]string{"V": v},
				Mounts: []schema.Mount{{Source: "/etc/mesh/m", Target: "/config"}}, After: []string{"m/config"},
				Networks: []string{"host"},
				Health:   &schema.Health{HTTP: fmt.Sprintf("http://127.0.0.1:%d/", web)},
			},
			{
				ID: "m/daemon", Type: schema.TypeService, Exec: "/srv/tree/app", After: []string{"m/tree"},
				Args:   []string{"serve", fmt.Sprintf("127.0.0.1:%d", service), "/srv/tree/version"},
				Health: &schema.Health{HTTP: fmt.Sprintf("http://127.0.0.1:%d/", service)},
			},
		}
	}
	one, two = version("1"), version("2")
	one = append(one, schema.Resource{ID: "n/old", Type: schema.TypeFile, Path: "/etc/mesh/n/old", Content: new("old")})

	n.web, n.service = fmt.Sprintf("http://127.0.0.1:%d/", web), fmt.Sprintf("http://127.0.0.1:%d/", service)
	return one, two
}

// countProcesses returns the number of processes whose command line contains the given substring.
func countProcesses(part string) int {
	found := 0
	names, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, name := range names {
		line, _ := os.ReadFile(name)
		if strings.Contains(string(line), part) && !strings.Contains(string(line), faultHostArg) {
			found++
		}
	}
	return found
}

func TestLongConvergeResumesAfterKillAtEachPoint(t *testing.T) {
	t.Parallel()
	for _, point := range host.Points {
		t.Run(string(point), func(t *testing.T) {
			t.Parallel()
			n := newNode(t)
			n.waits.Uptime = uptimeUnlessExiting(100 * time.Millisecond) // the health checks decide
			secondCommand, want, wantVersion := "", host.OutcomeApplied, "2"
			if point == host.PointRollingBack || point == host.PointRolledBack {
				secondCommand, want, wantVersion = "exit", host.OutcomeRolledBack, "1"
			}
			one, two := n.twoModuleVersions(secondCommand)
			unchanged := n.appContainer("m/still", "run")
			n.mustApply(append(one, unchanged)...)
			before := n.inspectContainer("m/still")
			n.crashHostDuringApply(point, n.nextDeclaration(append(two, unchanged)...))
			outcome, cause := n.converge()
			if outcome != want {
				t.Fatalf("outcome = %s (%s), want %s", outcome, cause, want)
			}
			if steps, err := n.host.Plan(context.Background()); err != nil || len(steps) != 0 {
				t.Errorf("Plan = %v, %v; want no steps", steps, err)
			}
			eventually(t, "the container serves version "+wantVersion, func() bool { return httpGet(t, n.web) == wantVersion })
			if got := httpGet(t, n.service); got != wantVersion {
				t.Errorf("service response = %q, want %q", got, wantVersion)
			}
			if got := countProcesses(n.root + "/srv/tree/app"); got != 1 {
				t.Errorf("service processes = %d, want 1", got)
			}
			containers, err := n.engine.List(context.Background(), map[string]string{engine.LabelNode: n.name})
			check(t, err)
			if len(containers) != 2 {
				t.Errorf("containers = %+v, want two", containers)
			}
			if after := n.inspectContainer("m/still"); after.ID != before.ID || !after.Started.Equal(before.Started) {
				t.Errorf("the unchanged container was restarted: before %+v, after %+v", before, after)
			}
			if _, err := os.Stat(n.localPath("/etc/mesh/n/old")); err == nil {
				t.Error("the undeclared file was not removed")
			}
		})
	}
}

// The host is killed while an updated service is not yet healthy. After restarting, it must still be able to
// roll back to the last working version, even if it has since received a newer declaration and pruned unused
// files.
func TestLongServiceRollsBackAfterKillDuringUpdate(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name  string
		point host.Point
		prune bool
	}{
		{"after archive switch", host.PointArchive, false},
		{"after service start", host.PointService, false},
		{"pruned before next pass", host.PointService, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			n := newNodeOn(t, "")
			version := func(v, word string) []schema.Resource {
				source, digest := n.pushArchive(map[string]string{"app*": appBinary(t), "version": v})
				daemon := schema.Resource{
					ID: "m/daemon", Type: schema.TypeService, Exec: "/srv/tree/app", After: []string{"m/tree"}, Args: []string{word, "3"},
				}
				if word == "exit" {
					daemon = expectExit(daemon)
				}
				return []schema.Resource{{ID: "m/tree", Type: schema.TypeArchive, Path: "/srv/tree", Source: source, Digest: digest}, daemon}
			}
			n.mustApply(version("1", "run")...)
			n.crashHostDuringApply(c.point, n.nextDeclaration(version("2", "exit")...))
			check(t, n.host.Accept("third", encodeJSON(t, n.nextDeclaration(version("3", "exit")...))))
			if c.prune {
				_, err := n.host.Prune(t.Context())
				check(t, err)
			}
			if outcome, cause := n.converge(); outcome != host.OutcomeRolledBack {
				t.Errorf("outcome = %s (%s), want rolled-back", outcome, cause)
			}
			if got := n.readFile("/srv/tree/version"); got != "1" || countProcesses(n.root+"/srv/tree/app\x00run") != 1 {
				t.Errorf("archive version = %s, processes of version 1 = %d; want 1, 1", got, countProcesses(n.root+"/srv/tree/app\x00run"))
			}
		})
	}
}

func TestLongLostStateRestartsNothing(t *testing.T) {
	t.Parallel()
	damage := map[string]func(name string) error{
		"missing":   os.Remove,
		"truncated": func(name string) error { return os.Truncate(name, 1) },
		"nul":       func(name string) error { return os.WriteFile(name, make([]byte, 64), 0o600) },
	}
	for how, destroy := range damage {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			n := newNode(t)
			one, _ := n.twoModuleVersions("")
			n.mustApply(one...)
			container, service := n.inspectContainer("m/web"), findProcessID(t, n.root+"/srv/tree/app")
			before := n.host.Report(context.Background()).Sequence
			n.closeHost()
			for _, name := range []string{"state.json", "owned.json", "services/m.daemon.json"} {
				check(t, destroy(filepath.Join(n.layout.State, name)))
			}
			n.openHost()
			if outcome, cause := n.converge(); outcome != host.OutcomeApplied {
				t.Fatalf("outcome = %s (%s), want applied", outcome, cause)
			}
			if after := n.inspectContainer("m/web"); after.ID != container.ID || !after.Started.Equal(container.Started) {
				t.Error("the container was recreated or restarted")
			}
			if after := findProcessID(t, n.root+"/srv/tree/app"); after != service {
				t.Error("the service was restarted")
			}
			if report := n.host.Report(context.Background()); report.Sequence <= before || report.Applied != 1 {
				t.Errorf("sequence = %d, want more than %d; applied generation = %d, want 1", report.Sequence, before, report.Applied)
			}
			// The host has also recovered the service's command line, so it can restart the service.
			pid, err := strconv.Atoi(service)
			check(t, err)
			check(t, syscall.Kill(pid, syscall.SIGKILL))
			eventually(t, "the service responds again", func() bool { return httpGet(t, n.service) == "1" })
			n.mustApply() // an empty declaration must remove everything, proving that the host recovered its list of resources
			if _, err := os.Lstat(n.localPath("/srv/tree")); err == nil {
				t.Error("the archive was not removed")
			}
		})
	}
}

func findProcessID(t testing.TB, part string) string {
	t.Helper()
	names, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, name := range names {
		if line, _ := os.ReadFile(name); strings.HasPrefix(string(line), part) {
			return filepath.Base(filepath.Dir(name))
		}
	}
	t.Fatalf("no process %s", part)
	return ""
}

func TestDamagedDeclarationStopsNothing(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	one, two := n.twoModuleVersions("")
	n.mustApply(one...)
	n.mustApply(two...)
	container := n.inspectContainer("m/web")
	n.closeHost()
	for _, name := range []string{"declaration.json", "declaration.previous.json", "state.json"} {
		check(t, os.WriteFile(filepath.Join(n.layout.State, name), nil, 0o600))
	}
	n.openHost()
	if outcome, _ := n.converge(); outcome != "" {
		t.Errorf("outcome without a declaration = %q, want none", outcome)
	}
	if after := n.inspectContainer("m/web"); after.ID != container.ID || !after.Running() {
		t.Error("the container was recreated or stopped")
	}
	if got := httpGet(t, n.service); got != "2" {
		t.Errorf("service response = %q, want 2", got)
	}
	n.mustApply(two...)
	if after := n.inspectContainer("m/web"); after.ID != container.ID {
		t.Error("the container was recreated")
	}
}
