package genesis_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/genesis"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// installation runs the real mesh-genesis binary on an isolated machine.
type installation struct {
	*machine
	bin, dir string
}

func newInstallation(t *testing.T) *installation {
	t.Helper()
	m := newMachine(t)
	return &installation{machine: m, bin: copyPrograms(t), dir: filepath.Join(m.dir, "srv", "mesh")}
}

func (i *installation) runGenesis(verb string, args ...string) (output string, err error) {
	cmd := i.command(filepath.Join(i.bin, "mesh-genesis"), append([]string{verb, "--dir", i.dir}, args...)...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (i *installation) installFlags() []string {
	return []string{"--node", "k1", "--engine", i.engine, "--source", "..", "--programs", i.bin}
}

func (i *installation) install() {
	i.t.Helper()
	if output, err := i.runGenesis("install", i.installFlags()...); err != nil {
		i.t.Fatalf("install: %v\n%s", err, output)
	}
}

type journalEntry struct {
	Phase, Error string
	Begun        bool
}

func (i *installation) journalFile() string { return filepath.Join(i.dir, "genesis", "journal.jsonl") }

func (i *installation) readJournal() []journalEntry {
	text, _ := os.ReadFile(i.journalFile())
	var records []journalEntry
	for line := range bytes.Lines(text) {
		var r journalEntry
		if json.Unmarshal(line, &r) == nil {
			records = append(records, r)
		}
	}
	return records
}

// killInstallerInPhase runs the installer, waits for the phase to start, and kills the installer after a
// further delay. It reports whether the phase was still in progress.
func (i *installation) killInstallerInPhase(phase string, after time.Duration) bool {
	i.t.Helper()
	before := len(i.readJournal())
	cmd := i.command(filepath.Join(i.bin, "mesh-genesis"), append([]string{"install", "--dir", i.dir}, i.installFlags()...)...)
	out, err := os.Create(filepath.Join(i.machine.dir, "output"))
	if err != nil {
		i.t.Fatal(err)
	}
	defer os.Remove(out.Name())
	defer out.Close()
	cmd.Stdout, cmd.Stderr = out, out
	if err := cmd.Start(); err != nil {
		i.t.Fatal(err)
	}
	exited := make(chan struct{})
	go func() { _ = cmd.Wait(); close(exited) }()
	defer func() { <-exited }()
	lastSize := int64(-1)
	phaseStarted := func() bool {
		info, err := os.Stat(i.journalFile())
		if err != nil || info.Size() == lastSize { // reread the journal only when it grows: constant reading would slow the installer
			return false
		}
		lastSize = info.Size()
		records := i.readJournal()
		return slices.Contains(records[min(before, len(records)):], journalEntry{Phase: phase, Begun: true})
	}
	for !phaseStarted() {
		select {
		case <-exited:
			text, _ := os.ReadFile(out.Name())
			i.t.Fatalf("installer exited before phase %s:\n%s", phase, text)
		case <-time.After(200 * time.Microsecond):
		}
	}
	select {
	case <-exited:
	case <-time.After(after):
	}
	_ = cmd.Process.Kill() // this kills the installer itself, because nsenter replaced itself with it through exec
	<-exited
	records := i.readJournal()
	return records[len(records)-1] == journalEntry{Phase: phase, Begun: true}
}

// The installer is killed at several points in every phase. Its orphaned children must not disturb the next
// run, the installation must complete, and uninstall must restore the machine.
func TestSoakInstallResumesAfterKillInEachPhase(t *testing.T) {
	i := newInstallation(t)
	before := i.takeSnapshot()
	t.Cleanup(func() {
		if output, err := i.runGenesis("uninstall", "--yes"); err != nil {
			t.Errorf("uninstall: %v\n%s", err, output)
		}
	})
	random := testenv.Rand(t)
	delays := []time.Duration{0, 300 * time.Millisecond, 3 * time.Second}
	for _, phase := range genesis.Phases() {
		start, hits := time.Now(), 0
		for _, after := range testenv.Scale([]time.Duration{delays[random.IntN(2)]}, delays) {
			if !i.killInstallerInPhase(phase, after) {
				break
			}
			hits++
		}
		for tries := 0; hits == 0 && tries < 10; tries++ { // every kill came after the phase had ended, so retry with an immediate kill
			if i.killInstallerInPhase(phase, 0) {
				hits++
			}
		}
		if hits == 0 {
			t.Errorf("the installer was never killed in %s", phase)
		}
		t.Logf("%-11s killed %d times in %s", phase, hits, time.Since(start).Round(100*time.Millisecond))
	}
	i.install()
	i.checkVerifyCommandSucceeds()
	i.checkSnapshotDetectsMesh(before)
	if output, err := i.runGenesis("status"); err != nil || !strings.Contains(output, "mesh status") || strings.Contains(output, "interrupted") {
		t.Errorf("status: %v\n%s", err, output)
	}

	if output, err := i.runGenesis("uninstall", "--keep-data"); err != nil {
		t.Fatalf("uninstall: %v\n%s", err, output)
	}
	if left := processesWithDirInCommandLine(t, i.dir); len(left) > 0 {
		t.Errorf("still running after uninstall --keep-data: %v", left)
	}
	oldEntries := len(i.readJournal())
	i.install()
	i.checkVerifyCommandSucceeds()
	for _, r := range i.readJournal()[oldEntries:] {
		if r.Error != "" {
			t.Errorf("reinstall with existing data: phase failed: %+v", r)
		}
	}

	// With the engine stopped, uninstall reports what it could not remove. A second run removes the rest.
	i.stopEngine()
	if output, err := i.runGenesis("uninstall", "--yes"); err == nil || !strings.Contains(output, "containers, images and volumes of node k1 were not removed") {
		t.Errorf("uninstall without an engine: err = %v, want a failure that lists the leftovers\n%s", err, output)
	}
	if left := processesWithDirInCommandLine(t, i.dir); len(left) > 0 {
		t.Errorf("still running after uninstall without an engine: %v", left)
	}
	i.startEngine()
	for range 2 {
		if output, err := i.runGenesis("uninstall", "--yes"); err != nil || strings.Contains(output, "could not remove images and build caches") {
			t.Fatalf("uninstall: %v\n%s", err, output)
		}
	}
	i.checkUnchanged(before)
}

func TestLongInstallStopsBeforeBuildingIfRegistryFails(t *testing.T) {
	i := newInstallation(t)
	before := i.takeSnapshot()
	broken := "#!/bin/sh\necho the disk of the registry is broken >&2\nexit 3\n"
	if err := os.WriteFile(filepath.Join(i.bin, "mesh-registry"), []byte(broken), 0o755); err != nil { //nolint:gosec // must be executable
		t.Fatal(err)
	}
	output, err := i.runGenesis("install", i.installFlags()...)
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != 1 || !strings.Contains(output, "the disk of the registry is broken") {
		t.Errorf("install: err = %v, want exit code 1 and the registry's error; output:\n%s", err, output)
	}
	var finished []string
	for _, r := range i.readJournal() {
		if !r.Begun {
			finished = append(finished, r.Phase)
		}
	}
	if all := genesis.Phases(); !slices.Equal(finished, all[:len(finished)]) || slices.Contains(finished, "init build") {
		t.Errorf("finished phases = %v, want a prefix of %v without init build", finished, all)
	}
	if last := i.readJournal()[len(i.readJournal())-1]; last.Error == "" {
		t.Errorf("the last phase, %s, did not fail", last.Phase)
	}
	if status, err := i.runGenesis("status"); err != nil || !strings.Contains(status, "(failed); run mesh-genesis install again") {
		t.Errorf("status: %v\n%s", err, status)
	}
	if output, err := i.runGenesis("uninstall", "--yes"); err != nil {
		t.Fatalf("uninstall: %v\n%s", err, output)
	}
	i.checkUnchanged(before)
}

// checkSnapshotDetectsMesh checks that a snapshot of the machine shows the running mesh's files, processes,
// ports, containers and images. If snapshots missed those, checkUnchanged could not detect leftovers.
func (i *installation) checkSnapshotDetectsMesh(before machineSnapshot) {
	i.t.Helper()
	kinds := map[string]bool{}
	for line := range i.takeSnapshot() {
		if !before[line] {
			kind, _, _ := strings.Cut(line, ":")
			kinds[kind] = true
		}
	}
	for _, kind := range []string{"file", "process", "port", "containers", "images"} {
		if !kinds[kind] {
			i.t.Errorf("snapshot shows no new %s while a mesh is running", kind)
		}
	}
}

func (i *installation) checkVerifyCommandSucceeds() {
	i.t.Helper()
	output, err := i.runGenesis("verify")
	if err != nil {
		i.t.Errorf("verify: %v\n%s", err, output)
	}
	for _, component := range []string{"controller", "catalogue", "builder"} {
		if !strings.Contains(output, "ok    "+component) {
			i.t.Errorf("%s was not verified:\n%s", component, output)
		}
	}
}
