package genesis

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// journalEntry is one line of the journal. It records the start or end of a phase, or a built module.
type journalEntry struct {
	Phase  string    `json:"phase"`
	Begun  bool      `json:"begun,omitempty"` // marks the start; the phase was interrupted if no end entry follows
	At     time.Time `json:"at"`              // start time
	Millis int64     `json:"millis"`
	Note   string    `json:"note,omitempty"`
	Error  string    `json:"error,omitempty"`
	Made   []string  `json:"made,omitempty"` // directories that the installer created, outermost first
	// Module and Manifest identify a module that the installer built, rather than the running mesh.
	Module   string `json:"module,omitempty"`
	Manifest string `json:"manifest,omitempty"`
}

// phase is a named, idempotent installation step.
type phase struct {
	name string
	run  func(ctx context.Context) (note string, err error)
}

// Phases returns the names of the installation phases, in order.
func Phases() []string { return phaseNames((&Installer{}).phases()) }

func phaseNames(phases []phase) []string {
	names := make([]string, len(phases))
	for i, p := range phases {
		names[i] = p.name
	}
	return names
}

// runPhases runs the phases in order and stops at the first failure. For each, it prints one line and
// journals the start and the end.
func (in *Installer) runPhases(ctx context.Context, phases []phase) error {
	for i, p := range phases {
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("interrupted before phase %s: %w", p.name, err)
		}
		started := time.Now()
		if err := in.appendJournal(journalEntry{Phase: p.name, Begun: true, At: started.UTC()}); err != nil {
			return err
		}
		note, err := p.run(ctx)
		took := time.Since(started)
		e := journalEntry{Phase: p.name, At: started.UTC(), Millis: took.Milliseconds(), Note: note}
		if err != nil {
			e.Error = err.Error()
		}
		if journalErr := in.appendJournal(e); journalErr != nil && err == nil {
			err = journalErr
		}
		if err != nil {
			fmt.Fprintf(in.Out, "%2d/%d %-11s failed after %s\n", i+1, len(phases), p.name, took.Round(10*time.Millisecond))
			return fmt.Errorf("%s: %w", p.name, err)
		}
		fmt.Fprintf(in.Out, "%2d/%d %-11s %7.1fs  %s\n", i+1, len(phases), p.name, took.Seconds(), note)
	}
	return nil
}

// journalModule records a built module in the journal, unless it is already recorded.
func (in *Installer) journalModule(phase, module, manifest string) error {
	journal, err := readJournal(in.layout())
	if err != nil || slices.ContainsFunc(journal, func(e journalEntry) bool { return e.Module == module && e.Manifest == manifest }) {
		return err
	}
	return in.appendJournal(journalEntry{Phase: phase, At: time.Now().UTC(), Module: module, Manifest: manifest})
}

// phaseSucceeded reports whether the journal records a successful run of the phase.
func (in *Installer) phaseSucceeded(phase string) (bool, error) {
	journal, err := readJournal(in.layout())
	return slices.ContainsFunc(journal, func(e journalEntry) bool { return e.Phase == phase && !e.Begun && e.Error == "" && e.Module == "" }), err
}

func (in *Installer) appendJournal(e journalEntry) error {
	path := in.layout().journalFile()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("write journal: %w", err)
	}
	defer file.Close()
	line, err := json.Marshal(e)
	if err != nil {
		return err
	}
	if _, err := file.Write(append(line, '\n')); err != nil {
		return fmt.Errorf("write journal: %w", err)
	}
	return file.Sync()
}

// readJournal returns all entries, or nil if there is no journal. It skips a truncated last line.
func readJournal(l layout) ([]journalEntry, error) {
	text, err := os.ReadFile(l.journalFile())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var entries []journalEntry
	for line := range bytes.Lines(text) {
		var e journalEntry
		if json.Unmarshal(line, &e) == nil {
			entries = append(entries, e)
		}
	}
	return entries, nil
}
