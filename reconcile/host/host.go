package host

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/lock"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/diskguard"
	"github.com/mesh-control/mesh/reconcile/host/internal/mig"
	"github.com/mesh-control/mesh/reconcile/host/internal/runner"
	"github.com/mesh-control/mesh/reconcile/host/internal/usage"
	"github.com/mesh-control/mesh/reconcile/host/services"
	"github.com/mesh-control/mesh/schema"
)

// Host reconciles one node. Create it with [Open], then call [Host.Run], or drive it step by step with
// [Host.Accept] and [Host.Converge].
type Host struct {
	environment

	lock          *os.File
	supervisor    *services.Supervisor
	owned         *ownedResourceStore
	releases      *lastGoodStore
	store         *artifactStore
	prober        *prober
	runners       *runner.Set
	locks         *nodeLocks
	surveyDue     chan struct{} // something has changed in an unknown module
	monitorsDue   dueModules
	broker        atomic.Pointer[bus.Conn] // nil before Run, or if no broker is configured
	overlaps      overlaps
	secrets       redactor
	presentImages sync.Map // has the declared images that the engine had since the last survey

	// The parts of the host, which wire connects.
	node           nodeState
	resolver       resourceResolver
	archives       archiveStore
	routes         backendRouter
	ingressTable   ingressTable
	containerFiles containerFileStore
	volumeStore    volumeStore
	written        writtenFiles
	observer       observer
	healthLog      healthLog
	statuses       statusBoard
	surveyor       surveyor
	ports          portGuard
	firewall       firewallState
	protection     protection
	logKeeper      logKeeper
	gate           dataGate
	site           siteRelay
	devices        deviceInventory
	prefetcher     imagePrefetcher
	pruner         artifactPruner
	upgrader       upgrader
	guests         guestAccess
	address        addressWatch
	inventory      inventoryReader
}

// ErrRunning means that another mesh-host process has locked the state directory.
var ErrRunning = errors.New("a host is already running here")

// Open locks the state directory, loads the host's state, and adopts the services that an earlier host
// process left running.
func Open(cfg Config, layout Layout, log *slog.Logger) (*Host, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(layout.State, 0o700); err != nil {
		return nil, fmt.Errorf("create host state directory: %w", err)
	}
	lockFile, err := lock.Exclusive(layout.statePath("lock"))
	if errors.Is(err, lock.ErrHeld) {
		err = fmt.Errorf("directory %s: %w", layout.State, ErrRunning)
	}
	if err != nil {
		return nil, fmt.Errorf("lock host state directory: %w", err)
	}
	if err := diskguard.MakeRoom(layout.statePath(reserveFile)); err != nil {
		log.Error("failed to release the disk reserve", "error", err)
	}
	h := newHost(cfg, layout, log)
	h.lock = lockFile
	if err := h.loadStateAndOpenSubsystems(); err != nil {
		lockFile.Close()
		return nil, err
	}
	return h, nil
}

func (h *Host) loadStateAndOpenSubsystems() error {
	err := checkNodeKeysExist(h.layout)
	if err != nil {
		return err
	}
	if h.identity, err = LoadIdentity(h.layout); err != nil {
		return err
	}
	if err := os.RemoveAll(h.layout.statePath(stagingDirectory)); err != nil {
		return err
	}
	if h.node.state, err = loadState(h.layout); err != nil {
		h.log.Warn("state cache is damaged; rebuilding it from the machine's state", "error", err)
	}
	if h.devices.cards, err = mig.Open(h.layout.statePath("mig.json"), h.devices.deviceRoot); err != nil {
		h.log.Warn("stored MIG layouts are damaged; run mesh node mig again", "error", err)
	}
	if h.node.declaration, err = loadDeclaration(h.layout); err != nil {
		h.log.Warn("stored declaration is damaged; making no changes until the next one arrives", "error", err)
	}
	everyModule := func(string) bool { return true }
	if d := h.node.declaration; d != nil && (d.Epoch > h.node.state.Epoch || (d.Epoch == h.node.state.Epoch && d.Generation > h.node.state.Seen)) {
		h.node.state.startGeneration(*d, everyModule)
	}
	if h.cfg.Epoch > h.node.state.Epoch {
		h.node.state.startGeneration(schema.Declaration{Epoch: h.cfg.Epoch}, everyModule)
	}
	if h.releases, err = openLastGoodStore(h.layout, h.node.state.TracksReleases); err != nil {
		return err
	}
	h.node.state.TracksReleases = true
	if h.cfg.Engine != "" {
		if h.engine, err = engine.Open(h.cfg.Engine); err != nil {
			return err
		}
	}
	h.logKeeper.logs = h.logKeeper.openLogArchive()
	h.prober, h.inventory.sampler = newProber(h.engine), usage.NewSampler(os.DirFS("/"))
	if h.supervisor, err = services.Open(services.Config{
		State: h.layout.State, Root: h.layout.Root, Log: h.log, Changed: func() { h.notifyModuleChanged("") },
		Held: func() { h.callFaultInjectionHook(PointHeld) }, Recorded: func() { h.callFaultInjectionHook(PointRecorded) },
	}); err != nil {
		return err
	}
	if h.store, err = openArtifactStore(h.cfg.ProxyAddress(), h.engine != nil, h.identity.Sealing, h.log); err != nil {
		h.supervisor.Close()
		return err
	}
	h.wire()
	h.resolver.loadSecretsIntoRedactor()
	if h.node.declaration != nil {
		h.configureStore(*h.node.declaration)
	}
	return nil
}

func (h *Host) configureStore(d schema.Declaration) {
	if err := h.store.configure(d); err != nil {
		h.log.Warn("failed to configure the registry client", "error", err)
	}
}

// Close releases the host's connections and lock. Containers and services keep running.
func (h *Host) Close() {
	h.supervisor.Close()
	h.store.close()
	if h.store.proxy != nil {
		_ = h.store.proxy.Close()
	}
	if h.engine != nil {
		_ = h.engine.Close()
	}
	h.archives.httpClient.CloseIdleConnections()
	h.prober.httpClient.CloseIdleConnections()
	h.lock.Close()
}

// notifyModuleChanged wakes a module's runner, or all if the module is unknown, and triggers a report to the controller.
func (h *Host) notifyModuleChanged(module string) {
	if module == "" {
		trySignal(h.surveyDue)
	} else {
		h.runners.Notify(module)
	}
	trySignal(h.reportDue)
}

// trySignal sends on c without blocking. It does nothing if a signal is already pending.
func trySignal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Accept verifies a declaration, saves it to disk and makes it the current one. [Host.Converge] applies it.
// If the declaration is not accepted, the error wraps [ErrOld] or [ErrRefused]. If it cannot be saved, the host reports
// that, and [Host.Run] retries.
func (h *Host) Accept(name string, data []byte) error {
	h.node.acceptMu.Lock()
	defer h.node.acceptMu.Unlock()
	d, err := h.node.newDeclarationVerifier().Verify(name, data)
	switch {
	case errors.Is(err, ErrOld):
		h.log.Info("ignoring outdated declaration", "generation", d.Generation, "error", err)
		return err
	case err != nil:
		h.log.Error("declaration refused", "error", err)
		h.node.updateState(func(s *state) { s.Refused, s.RefusedCause = unverifiedGeneration(data), err.Error() })
		trySignal(h.reportDue)
		return err
	}
	if err := saveDeclaration(h.layout, d); err != nil {
		return h.node.retainUnsaved(d, data, err)
	}
	h.resolver.recordReplacedSecrets(d)
	h.callFaultInjectionHook(PointAccepted)
	h.configureStore(d)
	h.node.updateState(func(s *state) {
		isNew := !s.isCurrent(d)
		h.node.switchDeclaration(d)
		if !h.node.unsaved.supersedes(d) {
			h.node.unsaved = nil
		}
		if isNew {
			h.gate.recordEndOfServing(s)
			h.gate.askAgain(h.waits.Confirmation)
		}
	})
	h.log.Info("declaration accepted", "node", d.Node, "generation", d.Generation, "epoch", d.Epoch)
	trySignal(h.reportDue)
	return nil
}

func (n *nodeState) newDeclarationVerifier() Verifier {
	s := n.snapshotState()
	v := Verifier{Node: n.cfg.Node, Key: ed25519.PublicKey(n.cfg.DeclarationKey), Epoch: s.Epoch, Generation: s.Seen}
	if current := n.currentDeclaration(); current != nil && current.Generation == s.Seen && current.Epoch == s.Epoch {
		v.Hash = current.Hash
	}
	return v
}

// unverifiedGeneration reads a declaration's generation number without checking its signature, and defaults
// to 1. The host uses it only to report which declaration it refused.
func unverifiedGeneration(data []byte) int64 {
	var claimed struct {
		Generation int64 `json:"generation"`
	}
	_ = json.Unmarshal(data, &claimed)
	return max(claimed.Generation, 1)
}

// Run receives declarations and commands from the broker, and reconciles the machine whenever something
// changes, until ctx is done. Containers and services keep running after it returns.
func (h *Host) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	h.upgrader.canUpgrade.Store(h.cfg.Succession)
	defer h.upgrader.canUpgrade.Store(false)
	h.ports.loadPortGuard()
	h.gate.closeGateAfterBoot()
	h.startProtection(ctx, &wg)
	wg.Go(func() { h.store.serveProxy(ctx) })
	wg.Go(func() { h.watchEngineEvents(ctx) })
	wg.Go(func() { h.monitorContainers(ctx) })
	wg.Go(func() { h.retryUnsaved(ctx) })
	wg.Go(func() { h.address.watchAddress(ctx) })
	wg.Go(func() { h.firewall.watchFirewall(ctx) })
	wg.Go(func() { h.written.watchWrittenFiles(ctx) })
	wg.Go(func() { h.logKeeper.archiveLogs(ctx) })
	stopControl, err := h.serveControlSocket()
	if err != nil {
		return err
	}
	defer stopControl()
	wg.Go(func() { h.devices.watchGPUFaults(ctx) })
	layoutsChecked := make(chan struct{})
	wg.Go(func() { h.devices.keepMIGLayouts(ctx, layoutsChecked) })
	awaitMIGLayouts(layoutsChecked)
	if h.cfg.Broker != nil {
		wg.Go(func() { h.runBrokerClient(ctx) })
	}
	h.log.Info("host started", "node", h.cfg.Node, "state", h.layout.State, "version", h.cfg.Version)
	wg.Go(func() { h.gate.awaitConfirmation(ctx) })
	return h.newNodeLoop().run(ctx)
}

// watchEngineEvents wakes a module's runner and monitors whenever one of its containers starts or stops.
func (h *Host) watchEngineEvents(ctx context.Context) {
	if h.engine == nil {
		return
	}
	for ctx.Err() == nil {
		err := h.engine.ModuleEvents(ctx, h.ownerLabels(), func(module string) {
			h.notifyModuleChanged(module)
			h.monitorsDue.add(module)
		})
		if ctx.Err() != nil {
			return
		}
		h.log.Debug("engine event stream closed", "error", err)
		h.runners.RetryFailed()
		trySignal(h.surveyDue)
		backoff.Sleep(ctx, h.waits.EngineReconnect)
	}
}

// Serve runs the registry proxy through which the engine pulls images, until ctx is done. It is not needed
// with [Host.Run].
func (h *Host) Serve(ctx context.Context) { h.store.serveProxy(ctx) }

// Observe observes the machine and returns an up-to-date report, without changing any resource.
func (h *Host) Observe(ctx context.Context) schema.Report {
	h.statuses.refreshStatuses(ctx)
	return h.Report(ctx)
}
