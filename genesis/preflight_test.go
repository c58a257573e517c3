package genesis

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/carried"
	"github.com/mesh-control/mesh/reconcile/host"
)

func TestCheckClockRejectsImplausibleTimes(t *testing.T) {
	t.Parallel()
	built := time.Date(2026, 5, 1, 12, 0, 0, 0, time.UTC)
	for now, want := range map[time.Time]Level{
		built.Add(time.Hour):       OK,
		built.AddDate(2, 0, 0):     OK,
		time.Unix(0, 0):            Fail, // dead clock battery
		built.AddDate(0, 0, -3):    Fail,
		built.AddDate(25, 0, 0):    Fail,
		built.Add(-20 * time.Hour): OK,
	} {
		if got := checkClockAgainstBuild(now, built); got.Level != want || (want != OK) != (got.Fix != "") {
			t.Errorf("%s: %+v, want %s", now, got, want)
		}
	}
}

func TestCheckMachineIDWarnsIfUnset(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "machine-id")
	for text, want := range map[string]Level{
		"":                                   Warn,
		"uninitialized\n":                    Warn,
		strings.Repeat("0", 32):              Warn,
		"3d1219c7c4c5404aaa1f6d2a48adfda4\n": OK,
	} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := checkMachineID(file); got.Level != want {
			t.Errorf("%q: %+v, want %s", text, got, want)
		}
	}
}

func TestCheckMemoryThresholds(t *testing.T) {
	t.Parallel()
	for available, want := range map[int64]Level{100 << 20: Fail, 1 << 30: Warn, 8 << 30: OK} {
		if got := checkMemory(available); got.Level != want || (want != OK) != (got.Fix != "") {
			t.Errorf("%d bytes: %+v, want %s", available, got, want)
		}
	}
}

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
	if err := errors.Join(writeJSON(in.layout().portsFile(), ports{Registry: port}), host.SaveConfig(in.hostLayout().ConfigFile(), config)); err != nil {
		t.Fatal(err)
	}
	return in, port
}

func TestCheckPortsNamesConflictingProcess(t *testing.T) {
	t.Parallel()
	in, port := installationWithBusyPort(t)
	checks := in.checkPorts(context.Background())
	want := "(process " + strconv.Itoa(os.Getpid()) + ")"
	if len(checks) != 1 || checks[0].Level != Fail || !strings.Contains(checks[0].Message, strconv.Itoa(port)) || !strings.Contains(checks[0].Message, want) {
		t.Errorf("checks = %+v, want port %d in use by %s", checks, port, want)
	}
}

// Another installer may take a port after it is chosen and before it is bound.
func TestBusyPortIsReplacedBeforeHostIsConfigured(t *testing.T) {
	t.Parallel()
	in, port := installationWithBusyPort(t)
	if err := os.Remove(in.hostLayout().ConfigFile()); err != nil {
		t.Fatal(err)
	}
	if checks := in.checkPorts(t.Context()); len(checks) != 1 || checks[0].Level != OK {
		t.Errorf("checks = %+v, want one ok", checks)
	}
	if err := in.recordPortsAndFoundation(); err != nil || in.ports.Registry == port || in.ports.Registry == 0 {
		t.Errorf("want a port other than %d, got %d, %v", port, in.ports.Registry, err)
	}
}

func TestCheckLeftoversNamesOtherMesh(t *testing.T) {
	t.Parallel()
	in := &Installer{Dir: t.TempDir(), Mesh: "gen", Node: "g1", Engine: "unix:///nonexistent.sock"}
	config := host.Config{Mesh: "old", Node: "o7", DeclarationKey: make([]byte, 32)}
	if err := errors.Join(in.appendJournal(journalEntry{Phase: "preflight", Begun: true}), host.SaveConfig(in.hostLayout().ConfigFile(), config)); err != nil {
		t.Fatal(err)
	}
	found := in.checkLeftovers(t.Context())
	if found[0].Level != Fail || !strings.Contains(found[0].Message, "node o7 of mesh old") || !strings.Contains(found[0].Fix, "--node o7") {
		t.Errorf("checks = %+v, want a failure that names node o7 of mesh old", found)
	}
	in.Mesh, in.Node = "old", "o7"
	if again := in.checkLeftovers(t.Context()); again[0].Level == Fail {
		t.Errorf("same mesh and node: checks = %+v, want no failure", again)
	}
}

// Some of these addresses can be bound, although they do not belong to the machine.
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
			if slices.Contains([]string{"address", "node", "source"}, check.Name) && (check.Level == Fail) != (check.Name == failing) || check.Name == failing && check.Level != Fail {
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
		if check.Name == "" || check.Message == "" || check.Level != OK && check.Fix == "" {
			t.Errorf("check lacks a name, message or fix: %+v", check)
		}
	}
	if exists(filepath.Dir(dir)) {
		t.Error("Preflight created the directory")
	}
}

func TestCheckImagesDetectsTruncatedFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	image, err := carried.Busybox(t.Context(), dir)
	if err != nil {
		t.Skip(err)
	}
	if err := carried.WriteIndex(dir, []carried.Image{image}); err != nil {
		t.Fatal(err)
	}
	in := &Installer{Dir: t.TempDir(), Carried: dir}
	if got := in.checkImages(); got.Level != OK {
		t.Errorf("intact image: check = %+v, want ok", got)
	}
	blobs, err := filepath.Glob(filepath.Join(image.Dir, "blobs/sha256/*"))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range append(blobs, filepath.Join(dir, "images.json")) {
		original, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, original[:len(original)/2], 0o600); err != nil {
			t.Fatal(err)
		}
		if got := in.checkImages(); got.Level != Fail || !strings.Contains(got.Message, dir) || !strings.Contains(got.Fix, dir) {
			t.Errorf("%s truncated: check = %+v, want a failure that names the directory", name, got)
		}
		if err := os.WriteFile(name, original, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}
