package host

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/clock"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/runner"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/datagate"
	"github.com/mesh-control/mesh/schema"
)

// dataGate keeps the modules with data from starting after a boot, until the host knows that the data has not been restored
// elsewhere meanwhile. The package documentation has the design.
type dataGate struct {
	*environment
	broker     *atomic.Pointer[bus.Conn]
	node       *nodeState
	protection *protection
	runners    *runner.Set
	statuses   *statusBoard

	mu       sync.Mutex
	question string          // empty while the gate is open
	modules  map[string]bool // that wait; it only grows, because a newer declaration may drop the reason
	stopped  bool            // none of their containers runs
	verdict  verdict
	deadline time.Time // for an answer
	refused  bool      // by the broker, at the last attempt that reached it
	updated  bool      // a declaration has arrived since the boot, so the host knows more than its peers

	// The inputs from which modules was last extended.
	declaration *schema.Declaration
	containers  []engine.Container
	listed      bool
}

// verdict is the best answer so far. The zero value is no answer.
type verdict struct {
	superseded bool
	from       string // a peer's name, or fromController
	version    int64  // of the peer's routing table; the controller's answer has the highest possible
}

const fromController = "the controller"

func (dg *dataGate) holds(module string) bool {
	dg.mu.Lock()
	defer dg.mu.Unlock()
	return dg.question != "" && dg.modules[module]
}

func (dg *dataGate) currentQuestion() string {
	dg.mu.Lock()
	defer dg.mu.Unlock()
	return dg.question
}

// add makes the modules wait that have data according to d or to their containers, and returns all that do.
func (dg *dataGate) add(d *schema.Declaration, containers []engine.Container) map[string]bool {
	dg.mu.Lock()
	defer dg.mu.Unlock()
	dg.listed = true
	dg.containers = containers
	dg.include(d)
	return maps.Clone(dg.modules)
}

// lets reports whether a module may be updated to d. None may before the containers have been listed.
func (dg *dataGate) lets(module string, d *schema.Declaration) bool {
	dg.mu.Lock()
	defer dg.mu.Unlock()
	if dg.question == "" {
		return true
	}
	if d != dg.declaration {
		dg.include(d)
	}
	return dg.listed && !dg.modules[module]
}

// include requires dg.mu.
func (dg *dataGate) include(d *schema.Declaration) {
	dg.declaration = d
	maps.Copy(dg.modules, modulesWithData(d.Resources, dg.containers))
}

// record replaces the verdict, unless that comes from a better informed source.
func (dg *dataGate) record(v verdict) {
	dg.mu.Lock()
	defer dg.mu.Unlock()
	if v.version >= dg.verdict.version && (!dg.updated || v.from == fromController) {
		dg.verdict = v
	}
}

// askAgain discards the answers so far, which were about the previous declaration.
func (dg *dataGate) askAgain(timeout time.Duration) {
	dg.mu.Lock()
	defer dg.mu.Unlock()
	if dg.question != "" {
		dg.question, dg.verdict, dg.deadline, dg.updated = rand.Text(), verdict{}, time.Now().Add(timeout), true
	}
}

// gateFile exists while the gate is open. It is in /run, so a boot removes it.
func (l Layout) gateFile() string {
	return filepath.Join("/run/mesh-host", strings.TrimPrefix(schema.Digest([]byte(l.State)), "sha256:")[:16]+".confirmed")
}

func (dg *dataGate) gateFileExists() bool {
	_, err := os.Stat(dg.layout.gateFile())
	return err == nil
}

// closeGateAfterBoot closes the gate if the machine has booted since it was last open.
func (dg *dataGate) closeGateAfterBoot() {
	d := dg.node.currentDeclaration()
	if dg.cfg.Broker == nil {
		return
	}
	if d == nil || !dg.node.snapshotState().HasGate || dg.gateFileExists() || dg.runsTheBroker(*d) {
		dg.openGate()
		return
	}
	if err := files.MakeParents(dg.layout.gateFile()); err != nil {
		dg.log.Warn("failed to create the directory in which an operator can confirm this node's data", "error", err)
	}
	dg.mu.Lock()
	defer dg.mu.Unlock()
	dg.question, dg.modules, dg.deadline = rand.Text(), modulesWithData(d.Resources, nil), time.Now().Add(dg.waits.Confirmation)
}

// openGate lets all modules start. A host that cannot write to /run has no gate.
func (dg *dataGate) openGate() {
	var err error
	if name := dg.layout.gateFile(); !dg.gateFileExists() {
		err = errors.Join(files.MakeParents(name), os.WriteFile(name, nil, 0o444)) //nolint:gosec // empty
	}
	if err != nil {
		dg.log.Warn("after a boot, modules will start without a confirmation that their data is current", "error", err)
	}
	dg.node.updateState(func(s *state) { s.HasGate = err == nil })
	dg.mu.Lock()
	defer dg.mu.Unlock()
	dg.question = ""
}

// awaitConfirmation returns when the gate is open or ctx is done. Meanwhile it keeps the modules with data stopped.
func (dg *dataGate) awaitConfirmation(ctx context.Context) {
	if dg.currentQuestion() == "" {
		return
	}
	waiting, stopWaiting := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { dg.askPeers(waiting) })
	running.Go(func() {
		for waiting.Err() == nil {
			if err := dg.stopGatedModules(ctx); err != nil && waiting.Err() == nil {
				dg.log.Warn("failed to stop the modules with data", "error", err)
			}
			dg.statuses.refreshStatuses(waiting)
			backoff.Sleep(waiting, dg.waits.FirstRetry)
		}
	})
	reason := dg.reasonToOpenGate()
	for reason == "" && backoff.Sleep(ctx, dg.waits.Debounce) {
		reason = dg.reasonToOpenGate()
	}
	stopWaiting()
	running.Wait()
	if reason != "" {
		dg.log.Info("starting the modules with data", "reason", reason)
		dg.openGate()
	}
}

// reasonToOpenGate returns "" if the modules must continue to wait.
func (dg *dataGate) reasonToOpenGate() string {
	var broker bus.State
	conn := dg.broker.Load()
	if conn != nil {
		broker = conn.State()
	}
	dg.mu.Lock()
	defer dg.mu.Unlock()
	// A refusal means that the node has been forgotten or replaced, which supersedes its data.
	dg.refused = errors.Is(broker.Cause, bus.ErrRefused) || (dg.refused && broker.Cause != nil)
	switch {
	case dg.gateFileExists():
		return "an operator has created " + dg.layout.gateFile()
	case dg.stopped && len(dg.modules) == 0:
		return "there are none"
	case dg.verdict.superseded, dg.refused:
		return ""
	case dg.stopped && dg.verdict.from != "" && dg.updated:
		return dg.verdict.from + " has confirmed the new declaration"
	case dg.stopped && dg.verdict.from != "":
		return dg.verdict.from + " has confirmed that the data is current"
	case time.Now().After(dg.deadline):
		return fmt.Sprintf("neither the controller nor a better informed node has answered in %s", dg.waits.Confirmation)
	}
	return ""
}

// describeClosedGate returns the status message of a resource that waits.
func (dg *dataGate) describeClosedGate() string {
	override := "; to start it anyway, run touch " + dg.layout.gateFile() + " on " + dg.cfg.Node
	dg.mu.Lock()
	defer dg.mu.Unlock()
	if dg.refused {
		return "not started, because the node has been forgotten or replaced" + override
	}
	if v := dg.verdict; v.superseded {
		return "waits for a newer declaration, because " + v.from + " reports that data has moved off this node" + override
	}
	return "waits for a confirmation that its data is current" + override
}

// reportGate adds the gate's status to a report. The caller holds nodeState.mu.
func (dg *dataGate) reportGate(r *schema.Report) {
	setInventory(r, datagate.InventoryKey, datagate.Status{Question: dg.currentQuestion(), ServedUntil: dg.node.state.ServedUntil})
}

// recordServing notes that the node may serve its data until the state is next saved, which happens with each report.
func (dg *dataGate) recordServing(s *state) {
	if dg.currentQuestion() == "" {
		s.Serving = clock.Now().Add(2 * dg.cfg.reportInterval()).UTC()
	}
}

// recordEndOfServing notes until when the declaration that is being replaced was served.
func (dg *dataGate) recordEndOfServing(s *state) {
	if s.ServedUntil = s.Serving; dg.currentQuestion() == "" {
		s.ServedUntil = clock.Now().UTC()
	}
}
