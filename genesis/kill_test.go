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
	"github.com/mesh-control/mesh/internal/testenv"
)

// installation runs the real program, on a machine.
type installation struct {
	*machine
	bin, dir string
}

func newInstallation(t *testing.T) *installation {
	t.Helper()
	m := newMachine(t)
	return &installation{machine: m, bin: programs(t), dir: filepath.Join(m.dir, "srv", "mesh")}
}

func (i *installation) genesis(verb string, args ...string) (said string, err error) {
	cmd := i.command(filepath.Join(i.bin, "mesh-genesis"), append([]string{verb, "--dir", i.dir}, args...)...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (i *installation) flags() []string {
	return []string{"--node", "k1", "--engine", i.engine, "--source", "..", "--programs", i.bin}
}

func (i *installation) install() {
	i.t.Helper()
	if said, err := i.genesis("install", i.flags()...); err != nil {
		i.t.Fatalf("install: %v\n%s", err, said)
	}
}

// record is an entry of the journal.
type record struct {
	Phase, Error string
	Begun        bool
}

func (i *installation) journalFile() string { return filepath.Join(i.dir, "genesis", "journal.jsonl") }

func (i *installation) journal() []record {
	text, _ := os.ReadFile(i.journalFile())
	var records []record
	for line := range bytes.Lines(text) {
		var r record
		if json.Unmarshal(line, &r) == nil {
			records = append(records, r)
		}
	}
	return records
}

// killIn runs the installer and kills it some time after a phase has begun. It says whether the phase
// was still under way.
func (i *installation) killIn(phase string, after time.Duration) bool {
	i.t.Helper()
	before := len(i.journal())
	cmd := i.command(filepath.Join(i.bin, "mesh-genesis"), append([]string{"install", "--dir", i.dir}, i.flags()...)...)
	out, err := os.Create(filepath.Join(i.machine.dir, "said"))
	if err != nil {
		i.t.Fatal(err)
	}
	defer os.Remove(out.Name())
	defer out.Close()
	cmd.Stdout, cmd.Stderr = out, out
	if err := cmd.Start(); err != nil {
		i.t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() { _ = cmd.Wait(); close(ended) }()
	defer func() { <-ended }()
	read := int64(-1)
	begun := func() bool {
		info, err := os.Stat(i.journalFile())
		if err != nil || info.Size() == read { // which it is nearly always: whoever reads it all the time slows the installer
			return false
		}
		read = info.Size()
		records := i.journal()
		return slices.Contains(records[min(before, len(records)):], record{Phase: phase, Begun: true})
	}
	for !begun() {
		select {
		case <-ended:
			text, _ := os.ReadFile(out.Name())
			i.t.Fatalf("it ended before %s:\n%s", phase, text)
		case <-time.After(200 * time.Microsecond):
		}
	}
	select {
	case <-ended:
	case <-time.After(after):
	}
	_ = cmd.Process.Kill() // nsenter has become the installer
	<-ended
	records := i.journal()
	return records[len(records)-1] == record{Phase: phase, Begun: true}
}

// Killed at several moments of every phase, an installer that is run again ends the same; what it was
// running does not come in the next one's way, and uninstall leaves the machine as it was.
func TestSoakInstallResumesAfterKillInEachPhase(t *testing.T) {
	i := newInstallation(t)
	before := i.picture()
	t.Cleanup(func() {
		if said, err := i.genesis("uninstall", "--yes"); err != nil {
			t.Errorf("uninstall: %v\n%s", err, said)
		}
	})
	random := testenv.Rand(t)
	delays := []time.Duration{0, 300 * time.Millisecond, 3 * time.Second}
	for _, phase := range genesis.Phases() {
		began, hits := time.Now(), 0
		for _, after := range testenv.Scale([]time.Duration{delays[random.IntN(2)]}, delays) {
			if !i.killIn(phase, after) {
				break
			}
			hits++
		}
		for tries := 0; hits == 0 && tries < 10; tries++ { // it was done before the signal came
			if i.killIn(phase, 0) {
				hits++
			}
		}
		if hits == 0 {
			t.Errorf("the installer was never killed in %s", phase)
		}
		t.Logf("%-11s killed %d times in %s", phase, hits, time.Since(began).Round(100*time.Millisecond))
	}
	i.install()
	i.proved()
	i.seen(before)
	if said, err := i.genesis("status"); err != nil || !strings.Contains(said, "mesh status") || strings.Contains(said, "broken off") {
		t.Errorf("status: %v\n%s", err, said)
	}

	if said, err := i.genesis("uninstall", "--keep-data"); err != nil {
		t.Fatalf("uninstall: %v\n%s", err, said)
	}
	if left := ours(t, i.dir); len(left) > 0 {
		t.Errorf("with its data kept, there runs %v", left)
	}
	arrived := len(i.journal())
	i.install()
	i.proved()
	for _, r := range i.journal()[arrived:] {
		if r.Error != "" {
			t.Errorf("with its data there: %+v", r)
		}
	}

	// Without its engine it removes what it can, says what stays, and takes that when it is run again.
	i.stopEngine()
	if said, err := i.genesis("uninstall", "--yes"); err == nil || !strings.Contains(said, "containers, images and volumes of node k1 stay") {
		t.Errorf("without an engine: %v\n%s", err, said)
	}
	if left := ours(t, i.dir); len(left) > 0 {
		t.Errorf("without an engine, there runs %v", left)
	}
	i.startEngine()
	for range 2 {
		if said, err := i.genesis("uninstall", "--yes"); err != nil || strings.Contains(said, "left in the engine") {
			t.Fatalf("uninstall: %v\n%s", err, said)
		}
	}
	i.differs(before)
}

// A registry that does not come up ends the installation there, with its reason: nothing is built that
// could not be published.
func TestS1_159_AFailingRegistryStopsTheInstallationBeforeAnyBuild(t *testing.T) {
	i := newInstallation(t)
	before := i.picture()
	broken := "#!/bin/sh\necho the disk of the registry is broken >&2\nexit 3\n"
	if err := os.WriteFile(filepath.Join(i.bin, "mesh-registry"), []byte(broken), 0o755); err != nil { //nolint:gosec // a program
		t.Fatal(err)
	}
	said, err := i.genesis("install", i.flags()...)
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != 1 || !strings.Contains(said, "the disk of the registry is broken") {
		t.Errorf("it ended with %v and said\n%s", err, said)
	}
	var ended []string
	for _, r := range i.journal() {
		if !r.Begun {
			ended = append(ended, r.Phase)
		}
	}
	if whole := genesis.Phases(); !slices.Equal(ended, whole[:len(ended)]) || slices.Contains(ended, "init build") {
		t.Errorf("of the phases %v it ran %v", whole, ended)
	}
	if last := i.journal()[len(i.journal())-1]; last.Error == "" {
		t.Errorf("the last phase, %s, did not fail", last.Phase)
	}
	if status, err := i.genesis("status"); err != nil || !strings.Contains(status, " is failed; run mesh-genesis install again") {
		t.Errorf("status: %v\n%s", err, status)
	}
	if said, err := i.genesis("uninstall", "--yes"); err != nil {
		t.Fatalf("uninstall: %v\n%s", err, said)
	}
	i.differs(before)
}

// seen checks that a picture of the machine shows every kind of thing that an installation makes: one that
// does not would find the machine unchanged after anything.
func (i *installation) seen(before picture) {
	i.t.Helper()
	kinds := map[string]bool{}
	for line := range i.picture() {
		if !before[line] {
			kind, _, _ := strings.Cut(line, ":")
			kinds[kind] = true
		}
	}
	for _, kind := range []string{"file", "process", "port", "containers", "images"} {
		if !kinds[kind] {
			i.t.Errorf("the picture of the machine shows no new %s while a mesh runs", kind)
		}
	}
}

func (i *installation) proved() {
	i.t.Helper()
	said, err := i.genesis("verify")
	if err != nil {
		i.t.Errorf("verify: %v\n%s", err, said)
	}
	for _, component := range []string{"controller", "catalogue", "builder"} {
		if !strings.Contains(said, "ok    "+component) {
			i.t.Errorf("%s is not proved:\n%s", component, said)
		}
	}
}
