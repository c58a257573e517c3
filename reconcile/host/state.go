package host

import (
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"time"

	"github.com/mesh-control/mesh/internal/clock"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/schema"
)

// state is what the host remembers of its work. It is a cache: without it the declaration,
// labels, records and owned paths say the same, and only the report's sequence restarts,
// from the clock, so that it still grows.
type state struct {
	Epoch       int64           `json:"epoch"`
	Seen        int64           `json:"seen"`
	Applied     int64           `json:"applied"`
	AppliedHash string          `json:"appliedHash,omitempty"`
	Sequence    int64           `json:"sequence"`
	Outcome     string          `json:"outcome,omitempty"`
	Cause       string          `json:"cause,omitempty"`
	Held        map[string]held `json:"held,omitempty"`
	// Refused is the generation of the last declaration that was refused, 0 once another was
	// accepted.
	Refused      int64  `json:"refused,omitempty"`
	RefusedCause string `json:"refusedCause,omitempty"`
	// Unproven are containers and services that were started and have not been seen to work
	// since: id to spec.
	Unproven map[string]string `json:"unproven,omitempty"`
	// Stopped is when somebody last stopped a container by hand, which was started again since.
	Stopped map[string]time.Time `json:"stopped,omitempty"`
	// RolledBack are the modules whose update failed in this generation.
	RolledBack map[string]rollback `json:"rolledBack,omitempty"`
	// Suspended are set-aside containers that would look finished, but were stopped by the host.
	Suspended map[string]bool `json:"suspended,omitempty"`
	// Completed are run-once containers that exited with 0 and are in no release yet: id to spec.
	Completed map[string]string `json:"completed,omitempty"`
	// FailedRuns are run-once containers that failed in this generation.
	FailedRuns map[string]bool `json:"failedRuns,omitempty"`
	// TracksReleases is always true when written. An older host drops the field, which shows that the
	// stored releases may be out of date.
	TracksReleases bool `json:"tracksReleases,omitempty"`
}

// clone returns a copy that shares no map with s, and in which no map is nil.
func (s *state) clone() state {
	c := *s
	c.Held, c.Unproven, c.Stopped = cloneMap(s.Held), cloneMap(s.Unproven), cloneMap(s.Stopped)
	c.RolledBack, c.Suspended = cloneMap(s.RolledBack), cloneMap(s.Suspended)
	c.Completed, c.FailedRuns = cloneMap(s.Completed), cloneMap(s.FailedRuns)
	return c
}

func cloneMap[V any](m map[string]V) map[string]V {
	c := make(map[string]V, len(m))
	maps.Copy(c, m)
	return c
}

// isCurrent reports whether d is the newest declaration that the host accepted.
func (s *state) isCurrent(d schema.Declaration) bool {
	return s.Epoch == d.Epoch && s.Seen == d.Generation
}

// told records a new generation and drops the results of the one before. Generations restart in each epoch.
func (s *state) told(epoch, generation int64) {
	if epoch != s.Epoch {
		s.Applied, s.AppliedHash = 0, ""
	}
	s.Epoch, s.Seen = epoch, generation
	s.Outcome, s.Cause, s.Refused, s.RefusedCause = "", "", 0, ""
	clear(s.Held)
	clear(s.Stopped)
	clear(s.RolledBack)
	clear(s.FailedRuns)
}

// held is a single definition that failed and is not retried before the next generation: the host's own
// program, or a resource that an older host rolled back.
type held struct {
	Spec   string `json:"spec"`
	Cause  string `json:"cause"`
	Notice bool   `json:"notice,omitempty"` // it was put back because another failed
}

// owned is one path this host made.
type owned struct {
	Type    string `json:"type"`
	Path    string `json:"path,omitempty"` // on this machine
	Spec    string `json:"spec"`
	Trigger string `json:"trigger,omitempty"`
	Readers []int  `json:"readers,omitempty"` // of a secret file: the uids that the host gave access
}

const (
	stateFile       = "state.json"
	ownedFile       = "owned.json"
	declarationFile = "declaration.json"
	previousFile    = "declaration.previous.json"
)

// loadState reads the cache; whatever is wrong with it, an empty one that still counts
// upwards comes back, and the reason.
func loadState(layout Layout) (state, error) {
	var s state
	err := files.ReadJSON(layout.state(stateFile), &s)
	if err != nil {
		s = state{Sequence: clock.Now().UnixMicro()}
		if errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
	}
	return s.clone(), err
}

// loadOwned reads what this host made. complete is false when that is no longer known.
func loadOwned(layout Layout) (all map[string]owned, complete bool) {
	all = map[string]owned{}
	if err := files.ReadJSON(layout.state(ownedFile), &all); err != nil {
		_, started := os.Stat(layout.state(declarationFile))
		return map[string]owned{}, errors.Is(err, fs.ErrNotExist) && errors.Is(started, fs.ErrNotExist)
	}
	return all, true
}

// loadDeclaration gives the last accepted declaration, or the one before when the file is
// damaged; nil when there never was one.
func loadDeclaration(layout Layout) (*schema.Declaration, error) {
	var first error
	for _, name := range []string{declarationFile, previousFile} {
		var d schema.Declaration
		err := files.ReadJSON(layout.state(name), &d)
		if err == nil {
			return &d, nil
		}
		if first == nil && !errors.Is(err, fs.ErrNotExist) {
			first = err
		}
	}
	return nil, first
}

// saveDeclaration makes d the target; the one before is kept beside it.
func saveDeclaration(layout Layout, d schema.Declaration) error {
	current := layout.state(declarationFile)
	var before schema.Declaration
	data, err := os.ReadFile(current)
	// The same once more is not the one before itself.
	if err == nil && json.Unmarshal(data, &before) == nil && (before.Epoch != d.Epoch || before.Generation != d.Generation) {
		if err := files.Write(layout.state(previousFile), data, 0o600, files.KeepOwner); err != nil {
			return err
		}
	}
	return files.WriteJSON(current, d)
}
