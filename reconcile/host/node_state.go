package host

import (
	"errors"
	"io/fs"
	"maps"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/host/internal/runner"
	"github.com/mesh-control/mesh/schema"
)

// nodeState holds the current declaration, and what the host knows of its progress.
type nodeState struct {
	*environment
	releases *lastGoodStore
	runners  *runner.Set
	secrets  *redactor
	upgrader *upgrader

	acceptMu     sync.Mutex // serialises declarations from the broker and the control socket
	saveMu       sync.Mutex // serialises writes of the state file
	savedChanges int64      // the value of changes that is on disk
	writer       stateWriter

	mu            sync.Mutex
	state         state
	declaration   *schema.Declaration
	unsaved       *unsavedDeclaration // newer than declaration; usually nil
	modules       moduleRecords
	surveyed      bool            // the containers of all modules have been listed
	directories   []string        // project directories for the next report
	volumes       []schema.Volume // volumes for the next report; nil if they could not be listed
	volumesListed time.Time
	changes       int64 // counts the changes of state
}

// snapshotState returns a copy of the current state.
func (n *nodeState) snapshotState() state {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.state.clone()
}

// updateState calls modify on the host's state while holding the lock, and returns when the state is on disk. Concurrent
// calls share a write, and nobody waits for the lock during one.
func (n *nodeState) updateState(modify func(*state)) {
	n.mu.Lock()
	modify(&n.state)
	n.changes++
	own := n.changes
	n.mu.Unlock()

	n.saveMu.Lock()
	defer n.saveMu.Unlock()
	if n.savedChanges >= own {
		return
	}
	n.mu.Lock()
	s, changes := n.state.clone(), n.changes
	n.mu.Unlock()
	if err := n.writer.save(n.layout, s); err != nil {
		n.log.Error("failed to save the host's state file", "error", err)
		return
	}
	n.savedChanges = changes
}

func (n *nodeState) currentDeclaration() *schema.Declaration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.declaration
}

// lastTwoDeclarations returns the current declaration (nil if there is none) and the previous one. It holds
// acceptMu, so that no new declaration can arrive between the two reads.
func (n *nodeState) lastTwoDeclarations() (current *schema.Declaration, previous schema.Declaration, err error) {
	n.acceptMu.Lock()
	defer n.acceptMu.Unlock()
	err = files.ReadJSON(n.layout.statePath(previousFile), &previous)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return n.currentDeclaration(), previous, err
}

// isCurrent reports whether a turn applies the module's part of the newest declaration. The caller holds n.mu.
func (n *nodeState) isCurrent(turn *runner.Turn) bool {
	return turn.Current.Err() == nil && n.state.isCurrent(*n.declaration)
}

// forgetRemovedModules drops the runners of the modules that are gone. Their outcomes stay until a later declaration has one, because
// the controller may not have read them. The caller holds n.mu.
func (n *nodeState) forgetRemovedModules() {
	before := n.runners.Modules()
	if n.state.Outcome == "" {
		maps.DeleteFunc(n.state.Modules, func(module string, _ schema.ModuleStatus) bool { return !before[module] })
	}
	n.runners.ForgetExcept(declaredModules(*n.declaration))
	n.modules.keepOnly(n.runners.Modules())
}

// recordOutcome stores the outcome of applying d only if d is still the newest declaration, because the
// host's reports describe the newest one. A success updates the last applied generation either way.
func (n *nodeState) recordOutcome(d schema.Declaration, result applyResult) {
	s := n.snapshotState()
	changesResult := s.isCurrent(d) && result != applyResult{outcome: s.Outcome, cause: s.Cause, resource: s.FailedResource}
	changesApplied := result.outcome == OutcomeApplied && s.Epoch == d.Epoch && s.Applied != d.Generation
	if !changesResult && !changesApplied {
		return
	}
	n.updateState(func(s *state) {
		if result.outcome == OutcomeApplied && s.Epoch == d.Epoch {
			s.Applied, s.AppliedHash = d.Generation, d.Hash
		}
		if s.isCurrent(d) {
			s.Outcome, s.Cause, s.FailedResource = result.outcome, result.cause, result.resource
		}
	})
	n.log.Info("all modules have an outcome", "node", d.Node, "generation", d.Generation, "outcome", result.outcome, "cause", result.cause)
	trySignal(n.resultDue)
}

func (n *nodeState) canObserveModules() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.modules.firstError() == nil
}
