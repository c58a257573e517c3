package host

import (
	"cmp"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/mesh-control/mesh/internal/clock"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/schema"
)

// state is the host's on-disk record of its progress in applying declarations.
//
// If the state file is lost, the host rebuilds it from the declaration and the machine's resources. Sequence
// numbers the host's reports and must never decrease, so a rebuild sets it from the current time.
type state struct {
	Epoch       int64                        `json:"epoch"`
	Seen        int64                        `json:"seen"`
	Applied     int64                        `json:"applied"`
	AppliedHash string                       `json:"appliedHash,omitempty"`
	Sequence    int64                        `json:"sequence"`
	Outcome     string                       `json:"outcome,omitempty"`
	Cause       string                       `json:"cause,omitempty"`
	Held        map[string]blockedDefinition `json:"held,omitempty"`
	// FailedResource is the ID of the resource that Cause is about, if any.
	FailedResource string `json:"failedResource,omitempty"`
	// Refused is the generation of the last refused declaration. It is reset to 0 when a new one is accepted.
	Refused      int64  `json:"refused,omitempty"`
	RefusedCause string `json:"refusedCause,omitempty"`
	// Unproven lists the containers and services that were started but have not passed their health check. It
	// maps resource id to definition hash.
	Unproven map[string]string `json:"unproven,omitempty"`
	// Stopped records when each container was last stopped manually. The host restarts such containers, and
	// mentions the stop in its reports.
	Stopped map[string]time.Time `json:"stopped,omitempty"`
	// RolledBack maps a module's name to the reason its update was rolled back.
	RolledBack map[string]rollbackReason `json:"rolledBack,omitempty"`
	// Trials holds each module's comparison with its previous version, until the module changes again.
	Trials map[string]trial `json:"trials,omitempty"`
	// Suspended lists the old containers that the host stopped during an update and kept for rollback. A
	// rollback must restart these, but not containers that exited by themselves.
	Suspended map[string]bool `json:"suspended,omitempty"`
	// Completed lists the run-once containers that have already succeeded during an unfinished module update.
	// It maps each resource ID to the hash of the container's definition.
	Completed map[string]string `json:"completed,omitempty"`
	// FailedRuns is the set of run-once containers that failed while their module's current part was being
	// applied.
	FailedRuns map[string]bool `json:"failedRuns,omitempty"`
	// Modules holds each module's outcome for the current declaration.
	Modules map[string]schema.ModuleStatus `json:"modules,omitempty"`
	// Repairs lists the latest repairs, oldest first.
	Repairs []schema.Repair `json:"repairs,omitempty"`
	// NoAgent lists the VMs that have passed their health check without cloud-init's result.
	NoAgent []string `json:"noAgent,omitempty"`
	// HasGate is set if the gate's file has been created, so that its absence means that the machine has booted.
	HasGate bool `json:"hasGate,omitempty"`
	// Serving is a time after the last at which the gate was open. ServedUntil is that time as of the last new declaration.
	Serving     time.Time `json:"serving,omitzero"`
	ServedUntil time.Time `json:"servedUntil,omitzero"`
	// TracksReleases is false if an older mesh-host wrote this state, as happens after a downgrade. Older
	// hosts do not record each module's last working version, so those records may then be stale. The current
	// host always saves true.
	TracksReleases bool `json:"tracksReleases,omitempty"`
}

// clone returns a copy that shares no map with s, and in which no map is nil.
func (s *state) clone() state {
	c := *s
	c.Held, c.Unproven, c.Stopped = cloneMap(s.Held), cloneMap(s.Unproven), cloneMap(s.Stopped)
	c.RolledBack, c.Suspended = cloneMap(s.RolledBack), cloneMap(s.Suspended)
	c.Completed, c.FailedRuns = cloneMap(s.Completed), cloneMap(s.FailedRuns)
	c.Modules, c.Repairs = cloneMap(s.Modules), slices.Clone(s.Repairs)
	c.Trials = cloneMap(s.Trials)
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

// hasOutcome reports whether a module's part of the newest declaration has an outcome.
func (s *state) hasOutcome(module string) bool {
	return s.Modules[module].Outcome != "" || s.Outcome != "" // an older host saves only the node's
}

// startGeneration records that a new declaration has arrived. It clears the results of the node and of the modules that
// isRenewed selects, except for the rollbacks that d does not retry. Generation numbers start again in each epoch, so a
// new epoch also resets the applied generation.
func (s *state) startGeneration(d schema.Declaration, isRenewed func(module string) bool) {
	if d.Epoch != s.Epoch {
		s.Applied, s.AppliedHash = 0, ""
	}
	s.Epoch, s.Seen = d.Epoch, d.Generation
	s.Outcome, s.Cause, s.FailedResource, s.Refused, s.RefusedCause = "", "", "", 0, ""
	retries := func(module, attempt string) bool { return d.Retries == nil || attempt != attemptID(d, module) }
	maps.DeleteFunc(s.Held, func(id string, b blockedDefinition) bool { return retries(schema.ModuleOf(id), b.Attempt) })
	maps.DeleteFunc(s.RolledBack, func(module string, r rollbackReason) bool { return retries(module, r.Attempt) })
	maps.DeleteFunc(s.Trials, func(module string, t trial) bool { return retries(module, t.Attempt) })
	maps.DeleteFunc(s.Stopped, func(id string, _ time.Time) bool { return isRenewed(schema.ModuleOf(id)) })
	maps.DeleteFunc(s.Modules, func(module string, _ schema.ModuleStatus) bool { return isRenewed(module) })
	maps.DeleteFunc(s.FailedRuns, func(id string, _ bool) bool { return isRenewed(schema.ModuleOf(id)) })
}

// blockedDefinition identifies a version of a resource that failed to apply. The host does not retry that
// version until a push changes its attemptID.
//
// The host creates this record only for the archive that contains the mesh-host binary. Other failures are
// tracked per module. State saved by an older mesh-host may also contain these records.
type blockedDefinition struct {
	Spec    string `json:"spec"`
	Cause   string `json:"cause"`
	Notice  bool   `json:"notice,omitempty"` // rolled back because another resource failed
	Attempt string `json:"attempt,omitempty"`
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

// loadState reads the host's state file. If reading fails, it returns a usable empty state along with the
// error. A missing file is not an error.
//
// An empty state uses the current time as its report sequence number, so that new reports have higher numbers
// than those already sent.
func loadState(layout Layout) (state, error) {
	var s state
	err := files.ReadJSON(layout.statePath(stateFile), &s)
	if err != nil {
		s = state{Sequence: clock.Now().UnixMicro()}
		if errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
	}
	applyLastReport(layout, &s)
	s.separateOutput()
	return s.clone(), err
}

// separateOutput takes application output out of the causes, where hosts up to release 0.6 have stored it.
func (s *state) separateOutput() {
	move := func(cause *string, fault *schema.Fault) {
		message, output := schema.CutOutput(*cause)
		*cause = message
		fault.Output = cmp.Or(output, fault.Output)
	}
	s.Cause, _ = schema.CutOutput(s.Cause)
	for id, held := range s.Held {
		held.Cause, _ = schema.CutOutput(held.Cause)
		s.Held[id] = held
	}
	for module, reason := range s.RolledBack {
		move(&reason.Cause, &reason.Fault)
		s.RolledBack[module] = reason
	}
	for module, status := range s.Modules {
		move(&status.Cause, &status.Fault)
		s.Modules[module] = status
	}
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

// loadDeclaration reads the last accepted declaration from disk. If its file is missing or damaged, it falls
// back to the declaration before it. It returns nil if neither exists.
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
	// Back up the stored declaration to previousFile, unless d is a redelivery of the same generation. A
	// backup in that case would overwrite the real previous declaration.
	if err == nil && json.Unmarshal(data, &before) == nil && (before.Epoch != d.Epoch || before.Generation != d.Generation) {
		if err := files.Write(layout.statePath(previousFile), data, 0o600, files.KeepOwner); err != nil {
			return err
		}
	}
	return files.WriteJSON(current, d)
}
