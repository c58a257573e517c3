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
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/clock"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/internal/datagate"
	"github.com/mesh-control/mesh/schema"
)

// dataGate keeps the modules with data from starting after a boot, until the host knows that the data has not been restored
// elsewhere meanwhile. The package documentation has the design.
type dataGate struct {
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

func (g *dataGate) holds(module string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.question != "" && g.modules[module]
}

func (g *dataGate) currentQuestion() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.question
}

// add makes the modules wait that have data according to d or to their containers, and returns all that do.
func (g *dataGate) add(d *schema.Declaration, containers []engine.Container) map[string]bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.listed = true
	g.containers = containers
	g.include(d)
	return maps.Clone(g.modules)
}

// lets reports whether a module may be updated to d. None may before the containers have been listed.
func (g *dataGate) lets(module string, d *schema.Declaration) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.question == "" {
		return true
	}
	if d != g.declaration {
		g.include(d)
	}
	return g.listed && !g.modules[module]
}

// include requires g.mu.
func (g *dataGate) include(d *schema.Declaration) {
	g.declaration = d
	maps.Copy(g.modules, modulesWithData(d.Resources, g.containers))
}

// record replaces the verdict, unless that comes from a better informed source.
func (g *dataGate) record(v verdict) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if v.version >= g.verdict.version && (!g.updated || v.from == fromController) {
		g.verdict = v
	}
}

// askAgain discards the answers so far, which were about the previous declaration.
func (g *dataGate) askAgain(timeout time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.question != "" {
		g.question, g.verdict, g.deadline, g.updated = rand.Text(), verdict{}, time.Now().Add(timeout), true
	}
}

// gateFile exists while the gate is open. It is in /run, so a boot removes it.
func (l Layout) gateFile() string {
	return filepath.Join("/run/mesh-host", strings.TrimPrefix(schema.Digest([]byte(l.State)), "sha256:")[:16]+".confirmed")
}

func (h *Host) gateFileExists() bool {
	_, err := os.Stat(h.layout.gateFile())
	return err == nil
}

// closeGateAfterBoot closes the gate if the machine has booted since it was last open.
func (h *Host) closeGateAfterBoot() {
	d := h.currentDeclaration()
	if h.cfg.Broker == nil {
		return
	}
	if d == nil || !h.snapshotState().HasGate || h.gateFileExists() || h.runsTheBroker(*d) {
		h.openGate()
		return
	}
	h.gate.mu.Lock()
	defer h.gate.mu.Unlock()
	h.gate.question, h.gate.modules, h.gate.deadline = rand.Text(), modulesWithData(d.Resources, nil), time.Now().Add(h.waits.Confirmation)
}

// openGate lets all modules start. A host that cannot write to /run has no gate.
func (h *Host) openGate() {
	var err error
	if name := h.layout.gateFile(); !h.gateFileExists() {
		err = errors.Join(files.MakeParents(name), os.WriteFile(name, nil, 0o444)) //nolint:gosec // empty
	}
	if err != nil {
		h.log.Warn("after a boot, modules will start without a confirmation that their data is current", "error", err)
	}
	h.updateState(func(s *state) { s.HasGate = err == nil })
	h.gate.mu.Lock()
	defer h.gate.mu.Unlock()
	h.gate.question = ""
}

// awaitConfirmation returns when the gate is open or ctx is done. Meanwhile it keeps the modules with data stopped.
func (h *Host) awaitConfirmation(ctx context.Context) {
	if h.gate.currentQuestion() == "" {
		return
	}
	waiting, stopWaiting := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { h.askPeers(waiting) })
	running.Go(func() {
		for waiting.Err() == nil {
			if err := h.stopGatedModules(ctx); err != nil && waiting.Err() == nil {
				h.log.Warn("failed to stop the modules with data", "error", err)
			}
			h.refreshStatuses(waiting)
			backoff.Sleep(waiting, h.waits.FirstRetry)
		}
	})
	reason := h.reasonToOpenGate()
	for reason == "" && backoff.Sleep(ctx, h.waits.Debounce) {
		reason = h.reasonToOpenGate()
	}
	stopWaiting()
	running.Wait()
	if reason != "" {
		h.log.Info("starting the modules with data", "reason", reason)
		h.openGate()
	}
}

// reasonToOpenGate returns "" if the modules must continue to wait.
func (h *Host) reasonToOpenGate() string {
	var broker bus.State
	conn := h.broker.Load()
	if conn != nil {
		broker = conn.State()
	}
	h.gate.mu.Lock()
	defer h.gate.mu.Unlock()
	// A refusal means that the node has been forgotten or replaced, which supersedes its data.
	h.gate.refused = errors.Is(broker.Cause, bus.ErrRefused) || (h.gate.refused && broker.Cause != nil)
	switch g := &h.gate; {
	case h.gateFileExists():
		return "an operator has created " + h.layout.gateFile()
	case g.stopped && len(g.modules) == 0:
		return "there are none"
	case g.verdict.superseded, g.refused:
		return ""
	case g.stopped && g.verdict.from != "" && g.updated:
		return g.verdict.from + " has confirmed the new declaration"
	case g.stopped && g.verdict.from != "":
		return g.verdict.from + " has confirmed that the data is current"
	case time.Now().After(g.deadline):
		return fmt.Sprintf("neither the controller nor a better informed node has answered in %s", h.waits.Confirmation)
	}
	return ""
}

// describeClosedGate returns the status message of a resource that waits.
func (h *Host) describeClosedGate() string {
	override := "; to start it anyway, run touch " + h.layout.gateFile() + " on " + h.cfg.Node
	h.gate.mu.Lock()
	defer h.gate.mu.Unlock()
	if h.gate.refused {
		return "not started, because the node has been forgotten or replaced" + override
	}
	if v := h.gate.verdict; v.superseded {
		return "waits for a newer declaration, because " + v.from + " reports that data has moved off this node" + override
	}
	return "waits for a confirmation that its data is current" + override
}

// reportGate adds the gate's status to a report. The caller holds h.mu.
func (h *Host) reportGate(r *schema.Report) {
	setInventory(r, datagate.InventoryKey, datagate.Status{Question: h.gate.currentQuestion(), ServedUntil: h.state.ServedUntil})
}

// recordServing notes that the node may serve its data until the state is next saved, which happens with each report.
func (h *Host) recordServing(s *state) {
	if h.gate.currentQuestion() == "" {
		s.Serving = clock.Now().Add(2 * h.cfg.reportInterval()).UTC()
	}
}

// recordEndOfServing notes until when the declaration that is being replaced was served.
func (h *Host) recordEndOfServing(s *state) {
	if s.ServedUntil = s.Serving; h.gate.currentQuestion() == "" {
		s.ServedUntil = clock.Now().UTC()
	}
}
