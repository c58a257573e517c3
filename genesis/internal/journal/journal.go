// Package journal runs the phases of an installation and records their progress on disk.
package journal

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/mesh-control/mesh/genesis/internal/layout"
)

// Entry is one line of the journal. It records the start or end of a phase, or a built module.
type Entry struct {
	Phase  string    `json:"phase"`
	Begun  bool      `json:"begun,omitempty"` // true in a phase's start entry; the phase was interrupted if no end entry follows
	At     time.Time `json:"at"`              // start time
	Millis int64     `json:"millis"`
	Note   string    `json:"note,omitempty"`
	Error  string    `json:"error,omitempty"`
	Made   []string  `json:"made,omitempty"` // directories that the installer created, outermost first
	// Module and Manifest are the name and manifest digest of a module that the installer built. Later builds
	// by the mesh's builders are not journaled.
	Module   string `json:"module,omitempty"`
	Manifest string `json:"manifest,omitempty"`
}

// RecordModule records a built module in the journal, unless it is already recorded.
func RecordModule(l layout.Layout, phase, module, manifest string) error {
	entries, err := Read(l)
	if err != nil || slices.ContainsFunc(entries, func(e Entry) bool { return e.Module == module && e.Manifest == manifest }) {
		return err
	}
	return Append(l, Entry{Phase: phase, At: time.Now().UTC(), Module: module, Manifest: manifest})
}

// Succeeded reports whether the journal records a successful run of the phase.
func Succeeded(l layout.Layout, phase string) (bool, error) {
	entries, err := Read(l)
	return slices.ContainsFunc(entries, func(e Entry) bool { return e.Phase == phase && !e.Begun && e.Error == "" && e.Module == "" }), err
}

// Append adds an entry and syncs the journal to disk.
func Append(l layout.Layout, e Entry) error {
	path := l.JournalFile()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("open the installer's progress journal for writing: %w", err)
	}
	defer file.Close()
	line, err := json.Marshal(e)
	if err != nil {
		return err
	}
	if _, err := file.Write(append(line, '\n')); err != nil {
		return fmt.Errorf("write the installer's journal file: %w", err)
	}
	return file.Sync()
}

// Read returns all entries, or nil if there is no journal. It skips a truncated last line.
func Read(l layout.Layout) ([]Entry, error) {
	text, err := os.ReadFile(l.JournalFile())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var entries []Entry
	for line := range bytes.Lines(text) {
		var e Entry
		if json.Unmarshal(line, &e) == nil {
			entries = append(entries, e)
		}
	}
	return entries, nil
}
