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

// state records the host's progress in applying declarations, and is saved to disk. It is only a cache, and
// can be rebuilt from the declaration, container labels, service records and owned paths. If it is lost, the
// report counter Sequence is initialised from the current time, so that it still increases.
type state struct {
	Epoch       int64                        `json:"epoch"`
	Seen        int64                        `json:"seen"`
	Applied     int64                        `json:"applied"`
	AppliedHash string                       `json:"appliedHash,omitempty"`
	Sequence    int64                        `json:"sequence"`
	Outcome     string                       `json:"outcome,omitempty"`
	Cause       string                       `json:"cause,omitempty"`
	Held        map[string]blockedDefinition `json:"held,omitempty"`
	// Refused is the generation of the last refused declaration. It is reset to 0 when a new one is accepted.
	Refused      int64  `json:"refused,omitempty"`
	RefusedCause string `json:"refusedCause,omitempty"`
	// Unproven lists the containers and services that were started but have not passed their health check. It
	// maps resource id to definition hash.
	Unproven map[string]string `json:"unproven,omitempty"`
	// Stopped records when each container was last stopped manually, before the host restarted it.
	Stopped map[string]time.Time `json:"stopped,omitempty"`
	// RolledBack are the modules whose update failed in this generation.
	RolledBack map[string]rollbackReason `json:"rolledBack,omitempty"`
	// Suspended lists the containers that the host stopped and kept for rollback. Without this list, they
	// would appear to have finished by themselves, and a rollback would not restart them.
	Suspended map[string]bool `json:"suspended,omitempty"`
	// Completed lists the run-once containers that exited with code 0 during a module update that has not
	// succeeded yet. It maps resource id to definition hash.
	Completed map[string]string `json:"completed,omitempty"`
	// FailedRuns are run-once containers that failed in this generation.
	FailedRuns map[string]bool `json:"failedRuns,omitempty"`
	// TracksReleases detects a temporary downgrade. This host always saves it as true, whereas an older
	// mesh-host drops the field. The older host also does not update each module's last working version, so
	// false means that the stored versions may be stale.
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

// startGeneration records that a new declaration has arrived, and clears the results of the previous
// declaration. Generation numbers start again in each epoch, so a new epoch also resets the applied
// generation.
func (s *state) startGeneration(epoch, generation int64) {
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

// blockedDefinition is a version of a single resource that failed and is not retried until the next push. The
// resource is either the archive with the host binary, or one that an older mesh-host rolled back
// individually.
type blockedDefinition struct {
	Spec   string `json:"spec"`
	Cause  string `json:"cause"`
	Notice bool   `json:"notice,omitempty"` // rolled back because another resource failed
}

// ownedResource is the record of a resource that this host created.
type ownedResource struct {
	Type    string `json:"type"`
	Path    string `json:"path,omitempty"` // local path of the resource, including Layout.Root
	Spec    string `json:"spec"`
	Trigger string `json:"trigger,omitempty"`
	Readers []int  `json:"readers,omitempty"` // uids that may read a secret file
}

const (
	stateFile       = "state.json"
	ownedFile       = "owned.json"
	declarationFile = "declaration.json"
	previousFile    = "declaration.previous.json"
)

// loadState reads the state file. If that fails, it returns a usable empty state whose Sequence is taken from
// the clock. A missing file is not an error.
func loadState(layout Layout) (state, error) {
	var s state
	err := files.ReadJSON(layout.statePath(stateFile), &s)
	if err != nil {
		s = state{Sequence: clock.Now().UnixMicro()}
		if errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
	}
	return s.clone(), err
}

// loadOwnedResources reads the records of the resources that this host created. complete is false if the file
// was lost or damaged.
func loadOwnedResources(layout Layout) (all map[string]ownedResource, complete bool) {
	all = map[string]ownedResource{}
	if err := files.ReadJSON(layout.statePath(ownedFile), &all); err != nil {
		_, declarationErr := os.Stat(layout.statePath(declarationFile))
		return map[string]ownedResource{}, errors.Is(err, fs.ErrNotExist) && errors.Is(declarationErr, fs.ErrNotExist)
	}
	return all, true
}

// loadDeclaration returns the last accepted declaration, or the previous one if that file is damaged. It
// returns nil if there is none.
func loadDeclaration(layout Layout) (*schema.Declaration, error) {
	var first error
	for _, name := range []string{declarationFile, previousFile} {
		var d schema.Declaration
		err := files.ReadJSON(layout.statePath(name), &d)
		if err == nil {
			return &d, nil
		}
		if first == nil && !errors.Is(err, fs.ErrNotExist) {
			first = err
		}
	}
	return nil, first
}

// saveDeclaration stores d as the current declaration and keeps the one it replaces in previousFile.
func saveDeclaration(layout Layout, d schema.Declaration) error {
	current := layout.statePath(declarationFile)
	var before schema.Declaration
	data, err := os.ReadFile(current)
	// A redelivery of the same generation must not overwrite the previous declaration.
	if err == nil && json.Unmarshal(data, &before) == nil && (before.Epoch != d.Epoch || before.Generation != d.Generation) {
		if err := files.Write(layout.statePath(previousFile), data, 0o600, files.KeepOwner); err != nil {
			return err
		}
	}
	return files.WriteJSON(current, d)
}
