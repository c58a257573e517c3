package genesis

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/ports"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/host"
)

// installationWithBusyPort returns an installation with a configured host, whose registry port is in use.
func installationWithBusyPort(t *testing.T) (in *Installer, port int) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	_, text, _ := net.SplitHostPort(listener.Addr().String())
	if port, err = strconv.Atoi(text); err != nil {
		t.Fatal(err)
	}
	in = &Installer{Dir: t.TempDir(), Mesh: "gen", Node: "g1", Address: "127.0.0.1", Engine: "unix:///nonexistent.sock"}
	config := host.Config{Mesh: "gen", Node: "g1", DeclarationKey: make([]byte, 32)}
	if err := errors.Join(
		fsutil.WriteJSON(in.layout().PortsFile(), ports.Set{Registry: port}),
		host.SaveConfig(in.layout().Host().ConfigFile(), config),
	); err != nil {
		t.Fatal(err)
	}
	return in, port
}

func TestCheckPortsNamesConflictingProcess(t *testing.T) {
	t.Parallel()
	in, port := installationWithBusyPort(t)
	checks := preflightChecksNamed(t, in, "ports")
	want := "(process " + strconv.Itoa(os.Getpid()) + ")"
	if len(checks) != 1 || checks[0].Level != Fail || !strings.Contains(checks[0].Message, strconv.Itoa(port)) || !strings.Contains(checks[0].Message, want) {
		t.Errorf("checks = %+v, want port %d in use by %s", checks, port, want)
	}
}

// Another program may bind a port after the installer has chosen it. If the host's configuration has not been
// written yet, the installer must choose a different port.
func TestBusyPortIsReplacedBeforeHostIsConfigured(t *testing.T) {
	t.Parallel()
	in, port := installationWithBusyPort(t)
	if err := os.Remove(in.layout().Host().ConfigFile()); err != nil {
		t.Fatal(err)
	}
	if checks := preflightChecksNamed(t, in, "ports"); len(checks) != 1 || checks[0].Level != OK {
		t.Errorf("checks = %+v, want one ok", checks)
	}
	if err := in.run((*installSteps).chooseAndSaveServerSettings); err != nil || in.steps.Ports.Registry == port || in.steps.Ports.Registry == 0 {
		t.Errorf("want a port other than %d, got %d, %v", port, in.steps.Ports.Registry, err)
	}
}

// The cases include 0.0.0.0 and 224.0.0.1. Binding a socket to them succeeds, but they are not addresses of
// this machine.
func TestPreflightRejectsInvalidOptions(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for name, change := range map[string]func(*Installer){
		"address 0.0.0.0":        func(in *Installer) { in.Address = "0.0.0.0" },
		"address 224.0.0.1":      func(in *Installer) { in.Address = "224.0.0.1" },
		"address ::1":            func(in *Installer) { in.Address = "::1" },
		"node N 1":               func(in *Installer) { in.Node = "N 1" },
		"source " + t.TempDir():  func(in *Installer) { in.Source = t.TempDir() },
		"source /nonexistent":    func(in *Installer) { in.Source = "/nonexistent" },
		"disk /proc/1/cannot/be": func(in *Installer) { in.Dir = "/proc/1/cannot/be" },
		"":                       func(*Installer) {},
	} {
		in := &Installer{Dir: filepath.Join(t.TempDir(), "new"), Address: "127.0.0.1", Source: "..", Engine: "unix:///nonexistent.sock"}
		change(in)
		checks, err := in.Preflight(t.Context())
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		failing, _, _ := strings.Cut(name, " ")
		for _, check := range checks {
			if (slices.Contains([]string{"address", "node", "source"}, check.Name) && (check.Level == Fail) != (check.Name == failing)) ||
				(check.Name == failing && check.Level != Fail) {
				t.Errorf("%q: unexpected level in check %+v", name, check)
			}
		}
	}
	in := &Installer{Dir: filepath.Join(file, "beneath")}
	if _, err := in.Preflight(t.Context()); err == nil || !strings.Contains(err.Error(), file+" is not a directory") {
		t.Errorf("--dir under a file: err = %v, want not a directory", err)
	}
}

func TestPreflightChangesNothing(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "not", "yet")
	in := &Installer{Dir: dir, Mesh: "gen", Node: "g1", Engine: "unix:///nonexistent.sock", Programs: t.TempDir()}
	checks, err := in.Preflight(t.Context())
	if err != nil || len(checks) < 10 {
		t.Fatalf("got %d checks, %v; want at least 10", len(checks), err)
	}
	for _, check := range checks {
		if check.Name == "" || check.Message == "" || (check.Level != OK && check.Fix == "") {
			t.Errorf("check lacks a name, message or fix: %+v", check)
		}
	}
	if files.Exists(filepath.Dir(dir)) {
		t.Error("Preflight created the directory")
	}
}

// preflightChecksNamed runs the preflight checks and returns those with the given name.
func preflightChecksNamed(t *testing.T, in *Installer, name string) []Check {
	t.Helper()
	checks, err := in.Preflight(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(checks, func(c Check) bool { return c.Name != name })
}
