// Package contexts stores context files under names.
package contexts

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// Store is the CLI's configuration directory.
type Store string

// UserStore returns the current user's store.
func UserStore() Store {
	config, err := os.UserConfigDir()
	if err != nil {
		config = "." // no home directory; the caller will report the missing file
	}
	return Store(filepath.Join(config, "mesh"))
}

var namePattern = regexp.MustCompile(`^\w[\w.-]{0,200}$`)

// CheckName validates a context's name.
func CheckName(name string) error {
	if !namePattern.MatchString(name) {
		return fmt.Errorf("%q cannot name a context: use letters, digits, dots and hyphens", name)
	}
	return nil
}

// Path returns the file of a named context.
func (s Store) Path(name string) string { return filepath.Join(string(s), "contexts", name+".json") }

func (s Store) defaultNameFile() string { return filepath.Join(string(s), "default-context") }

// Resolve returns the file for a name, for a path, or for "", which means the default. A stored name wins, so that a
// file in a project's directory cannot redirect a command.
func (s Store) Resolve(choice string) string {
	if choice == "" {
		unnamed := filepath.Join(string(s), "context.json")
		text, _ := os.ReadFile(s.defaultNameFile()) // there may be no default
		if name := strings.TrimSpace(string(text)); name != "" && !files.Exists(unnamed) {
			return s.Path(name)
		}
		return unnamed
	}
	if CheckName(choice) == nil && files.Exists(s.Path(choice)) {
		return s.Path(choice)
	}
	return choice
}

// NameOf returns the name of a context for the mesh with a fingerprint, or "". It skips those of rehearsals.
func (s Store) NameOf(fingerprint string) string {
	for name, file := range s.all() {
		if file.Fingerprint == fingerprint && !file.Rehearsal {
			return name
		}
	}
	return ""
}

// all yields the readable contexts, sorted by name.
func (s Store) all() iter.Seq2[string, apiclient.ContextFile] {
	return func(yield func(string, apiclient.ContextFile) bool) {
		entries, _ := os.ReadDir(filepath.Dir(s.Path(""))) // there may be none yet
		for _, entry := range entries {
			name := strings.TrimSuffix(entry.Name(), ".json")
			if file, err := apiclient.ReadContext(s.Path(name)); err == nil && !yield(name, file) {
				return
			}
		}
	}
}

// Describe names the mesh of the context at path. Without a stored name it adds the address, because most meshes have
// the installer's default name.
func (s Store) Describe(path string, file apiclient.ContextFile) string {
	if name := strings.TrimSuffix(filepath.Base(path), ".json"); s.Path(name) == path {
		return name
	}
	return cmp.Or(file.Mesh, "mesh") + " at " + strings.TrimPrefix(file.URL, "https://")
}

// CheckAvailable fails if a name belongs to another mesh, whose only token it may hold. A mesh and its rehearsal count as two.
func (s Store) CheckAvailable(name string, file apiclient.ContextFile) error {
	if err := CheckName(name); err != nil {
		return err
	}
	stored, err := apiclient.ReadContext(s.Path(name))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case stored.Fingerprint != file.Fingerprint || stored.Rehearsal != file.Rehearsal:
		return fmt.Errorf("the context %s belongs to another mesh, at %s: pass another --name, or delete %s if that mesh is gone", name, stored.URL, s.Path(name))
	}
	return nil
}

// Save writes a context, which becomes the default if there is none, unless it is a rehearsal's.
func (s Store) Save(name string, file apiclient.ContextFile) error {
	if err := s.CheckAvailable(name, file); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(s.Path(name)), 0o700); err != nil {
		return err
	}
	if err := files.WriteJSON(s.Path(name), file); err != nil {
		return err
	}
	if file.Rehearsal || files.Exists(s.Resolve("")) {
		return nil
	}
	return files.Write(s.defaultNameFile(), []byte(name+"\n"), 0o600, files.KeepOwner)
}

// ReplaceFingerprints gives another fingerprint to the contexts that have one of the retired ones, and were set up through the same
// SSH destination. Any server could claim another mesh's fingerprint.
func (s Store) ReplaceFingerprints(retired []string, fingerprint, destination string) error {
	for name, file := range s.all() {
		if !slices.Contains(retired, file.Fingerprint) || file.Fingerprint == fingerprint || file.SSH != destination {
			continue
		}
		file.Fingerprint = fingerprint
		if err := files.WriteJSON(s.Path(name), file); err != nil {
			return err
		}
	}
	return nil
}
