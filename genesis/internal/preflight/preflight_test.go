package preflight

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/genesis/internal/journal"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host"
)

func TestCheckClockRejectsImplausibleTimes(t *testing.T) {
	t.Parallel()
	built := time.Date(2026, 5, 1, 12, 0, 0, 0, time.UTC)
	for now, want := range map[time.Time]Level{
		built.Add(time.Hour):       OK,
		built.AddDate(2, 0, 0):     OK,
		time.Unix(0, 0):            Fail, // a machine whose clock battery is dead boots in 1970
		built.AddDate(0, 0, -3):    Fail,
		built.AddDate(25, 0, 0):    Fail,
		built.Add(-20 * time.Hour): OK,
	} {
		if got := checkClockAgainstBuildTime(now, built); got.Level != want || (want != OK) != (got.Fix != "") {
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

func TestCheckLeftoversNamesOtherMesh(t *testing.T) {
	t.Parallel()
	target := Target{Layout: layout.Layout{Dir: t.TempDir()}, Mesh: "gen", Node: "g1", Engine: "unix:///nonexistent.sock"}
	config := host.Config{Mesh: "old", Node: "o7", DeclarationKey: make([]byte, 32)}
	err := errors.Join(
		journal.Append(target.Layout, journal.Entry{Phase: "preflight", Begun: true}),
		host.SaveConfig(target.Layout.Host().ConfigFile(), config),
	)
	if err != nil {
		t.Fatal(err)
	}
	found := target.checkOtherInstallations(t.Context())
	if found[0].Level != Fail || !strings.Contains(found[0].Message, "node o7 of mesh old") || !strings.Contains(found[0].Fix, "--node o7") {
		t.Errorf("checks = %+v, want a failure that names node o7 of mesh old", found)
	}
	target.Mesh, target.Node = "old", "o7"
	if again := target.checkOtherInstallations(t.Context()); again[0].Level == Fail {
		t.Errorf("same mesh and node: checks = %+v, want no failure", again)
	}
}

func TestCheckImagesDetectsTruncatedFiles(t *testing.T) {
	t.Parallel()
	testenv.RequireInstalled(t, "busybox")
	dir := t.TempDir()
	image, err := carried.Busybox(t.Context(), dir)
	if err != nil {
		t.Skipf("cannot assemble the busybox image: %v", err)
	}
	if err := carried.WriteIndex(dir, []carried.Image{image}); err != nil {
		t.Fatal(err)
	}
	target := Target{Layout: layout.Layout{Dir: t.TempDir()}, Carried: dir}
	if got := target.checkImages(); got.Level != OK {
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
		if got := target.checkImages(); got.Level != Fail || !strings.Contains(got.Message, dir) || !strings.Contains(got.Fix, dir) {
			t.Errorf("%s truncated: check = %+v, want a failure that names the directory", name, got)
		}
		if err := os.WriteFile(name, original, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}
