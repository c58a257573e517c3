package commands

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/command"
)

// Entry is the journal's record of one command.
type Entry struct {
	Order    command.Order   `json:"order"` // the payload is dropped when the command finishes
	Accepted time.Time       `json:"accepted"`
	Begun    json.RawMessage `json:"begun,omitempty"` // set by a command that restarts the host; the new host process resumes from this state
	Ended    time.Time       `json:"ended,omitzero"`
	Answer   *command.Answer `json:"answer,omitempty"` // final response; its result payload is dropped once the response has been sent
	Told     bool            `json:"told,omitempty"`   // the broker has confirmed the response
}

// journalRetention is how long a journal entry is kept after its command expires. Until then, the entry lets
// the host recognise a command that is delivered twice.
const journalRetention = time.Hour

// journal records accepted commands and their results on disk, in one file per command, so that they survive
// a restart of the host.
type journal struct {
	dir string

	mu      sync.Mutex
	entries map[string]Entry
}

// idPattern matches command ids that are safe to use as file names.
var idPattern = regexp.MustCompile(`^[A-Za-z0-9-]{1,64}$`)

func openCommandJournal(dir string, log *slog.Logger) (*journal, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("open command journal: %w", err)
	}
	j := &journal{dir: dir, entries: map[string]Entry{}}
	names, err := filepath.Glob(filepath.Join(dir, "*.json"))
	if err != nil {
		return nil, fmt.Errorf("open command journal: %w", err)
	}
	for _, name := range names {
		var e Entry
		err := files.ReadJSON(name, &e)
		if err != nil || filepath.Base(name) != e.Order.ID+".json" {
			log.Warn("skipping damaged command journal entry", "file", name, "error", err)
			continue
		}
		j.entries[e.Order.ID] = e
	}
	return j, nil
}

func (j *journal) get(id string) (Entry, bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	e, ok := j.entries[id]
	return e, ok
}

func (j *journal) listEntries() []Entry {
	j.mu.Lock()
	defer j.mu.Unlock()
	all := make([]Entry, 0, len(j.entries))
	for _, e := range j.entries {
		all = append(all, e)
	}
	return all
}

// put saves an entry to disk and deletes expired entries.
func (j *journal) put(e Entry) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := files.WriteJSON(j.entryPath(e.Order.ID), e); err != nil {
		return fmt.Errorf("write journal entry for command %s: %w", e.Order.ID, err)
	}
	j.entries[e.Order.ID] = e
	for id, old := range j.entries {
		if old.Told && time.Since(old.Order.Expires) > journalRetention {
			_ = os.Remove(j.entryPath(id)) // on failure, retried after the next restart
			delete(j.entries, id)
		}
	}
	return nil
}

func (j *journal) entryPath(id string) string { return filepath.Join(j.dir, id+".json") }
