package host

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/lock"
	"github.com/mesh-control/mesh/internal/protocol/gpufault"
	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/diskguard"
	"github.com/mesh-control/mesh/reconcile/host/internal/drift"
	"github.com/mesh-control/mesh/reconcile/host/internal/logarchive"
	"github.com/mesh-control/mesh/reconcile/host/internal/mig"
	"github.com/mesh-control/mesh/reconcile/host/internal/runner"
	"github.com/mesh-control/mesh/reconcile/host/internal/timing"
	"github.com/mesh-control/mesh/reconcile/host/internal/usage"
	"github.com/mesh-control/mesh/reconcile/host/services"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// Host reconciles one node. Create it with [Open], then call [Host.Run], or drive it step by step with
// [Host.Accept] and [Host.Converge].
type Host struct {
	cfg          Config
	layout       Layout
	waits        *timing.Waits
	log          *slog.Logger
	identity     Identity
	lock         *os.File
	engine       *engine.Engine // nil if no engine is configured
	supervisor   *services.Supervisor
	owned        *ownedResourceStore
	releases     *lastGoodStore
	ingressTable ingressTable
	adopted      *adoptedVolumes
	archiveFiles *drift.Archives
	store        *artifactStore
	logs         *logarchive.Archive
	prober       *prober
	sampler      *usage.Sampler
	cards        *mig.Cards
	deviceRoot   string // the directory with /dev and /proc, which is "" except in tests
	httpClient   *http.Client
	runners      *runner.Set
	locks        *nodeLocks
	surveyDue    chan struct{} // something has changed in an unknown module
	reportDue    chan struct{} // requests a report
	resultDue    chan struct{} // requests a report at once, because a release may be waiting for it
	monitorsDue  dueModules

	broker     atomic.Pointer[bus.Conn] // nil before Run, or if no broker is configured
	canUpgrade atomic.Bool              // self-upgrade is possible: Run is active and Config.Succession is set
	started    atomic.Bool              // each module has had its first turn
	reported   atomic.Bool              // the broker has confirmed a report since then
	restarting atomic.Bool              // Run should return, so that the host can restart
	acceptMu   sync.Mutex               // serialises declarations from the broker and the control socket

	saveMu       sync.Mutex // serialises writes of the state file
	savedChanges int64

	gate           dataGate
	firewall       firewallState
	ports          portGuard
	addressLost    atomic.Bool
	written        writtenFiles
	protection     protection
	overlaps       overlaps
	prefetcher     imagePrefetcher
	secrets        redactor
	presentImages  sync.Map // has the declared images that the engine had since the last survey
	users          sync.Map // caches the results of lookupUser
	waitingSince   sync.Map // maps a resource id to the time at which the host began waiting for it to become healthy
	healthProgress sync.Map // maps a resource id to the *uptime that its wait has observed

	mu            sync.Mutex
	state         state
	declaration   *schema.Declaration
	unsaved       *unsavedDeclaration // newer than declaration; usually nil
	modules       moduleRecords
	surveyed      bool            // the containers of all modules have been listed
	volumes       []schema.Volume // volumes for the next report; nil if they could not be listed
	volumesListed time.Time
	health        map[string]probeResult
	restarts      map[string]restartHistory
	changes       int64 // counts the changes of state
	// lastDevicesWarning is the last warning logged about the file that lists this machine's devices, or ""
	// if the file is valid. It is kept so that the same warning is not logged again.
	lastDevicesWarning string
	gpuFaults          map[string]gpufault.Fault // by PCI address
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
	h := &Host{
		cfg: cfg, layout: layout, waits: &timing.Default, log: log, lock: lockFile,
		owned: openOwnedResourceStore(layout), adopted: loadAnonymousVolumeRecords(layout),
		httpClient:   &http.Client{Transport: registry.IdleTimeout(http.DefaultTransport.(*http.Transport).Clone(), registry.DefaultIdle)},
		overlaps:     overlaps{measure: measureMemory},
		archiveFiles: drift.NewArchives(layout.statePath("archive-files")),
		locks:        newNodeLocks(), modules: moduleRecords{}, monitorsDue: dueModules{signal: make(chan struct{}, 1)},
		surveyDue: make(chan struct{}, 1), reportDue: make(chan struct{}, 1), resultDue: make(chan struct{}, 1),
		written: writtenFiles{newVolumes: loadNameFile(layout.statePath("volumes-new.json")), found: map[string][]written.Path{}},
		health:  map[string]probeResult{}, restarts: map[string]restartHistory{},
	}
	h.runners = runner.NewSet(h.waits, func() { trySignal(h.reportDue) })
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
	if h.state, err = loadState(h.layout); err != nil {
		h.log.Warn("state cache is damaged; rebuilding it from the machine's state", "error", err)
	}
	if h.cards, err = mig.Open(h.layout.statePath("mig.json"), h.deviceRoot); err != nil {
		h.log.Warn("stored MIG layouts are damaged; run mesh node mig again", "error", err)
	}
	if h.declaration, err = loadDeclaration(h.layout); err != nil {
		h.log.Warn("stored declaration is damaged; making no changes until the next one arrives", "error", err)
	}
	everyModule := func(string) bool { return true }
	if d := h.declaration; d != nil && (d.Epoch > h.state.Epoch || (d.Epoch == h.state.Epoch && d.Generation > h.state.Seen)) {
		h.state.startGeneration(*d, everyModule)
	}
	if h.cfg.Epoch > h.state.Epoch {
		h.state.startGeneration(schema.Declaration{Epoch: h.cfg.Epoch}, everyModule)
	}
	if h.releases, err = openLastGoodStore(h.layout, h.state.TracksReleases); err != nil {
		return err
	}
	h.state.TracksReleases = true
	h.loadSecretsIntoRedactor()
	if h.cfg.Engine != "" {
		if h.engine, err = engine.Open(h.cfg.Engine); err != nil {
			return err
		}
	}
	h.logs = h.openLogArchive()
	h.prober, h.sampler = newProber(h.engine), usage.NewSampler(os.DirFS("/"))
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
	if h.declaration != nil {
		h.configureStore(*h.declaration)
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
	h.httpClient.CloseIdleConnections()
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

// snapshotState returns a copy of the current state.
func (h *Host) snapshotState() state {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.state.clone()
}

// updateState calls modify on the host's state while holding the lock, and returns when the state is on disk. Concurrent
// calls share a write, and nobody waits for the lock during one.
func (h *Host) updateState(modify func(*state)) {
	h.mu.Lock()
	modify(&h.state)
	h.changes++
	own := h.changes
	h.mu.Unlock()

	h.saveMu.Lock()
	defer h.saveMu.Unlock()
	if h.savedChanges >= own {
		return
	}
	h.mu.Lock()
	s, changes := h.state.clone(), h.changes
	h.mu.Unlock()
	if err := files.WriteJSON(h.layout.statePath(stateFile), s); err != nil {
		h.log.Error("failed to save the host's state file", "error", err)
		return
	}
	h.savedChanges = changes
}

func (h *Host) currentDeclaration() *schema.Declaration {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.declaration
}

// Accept verifies a declaration, saves it to disk and makes it the current one. [Host.Converge] applies it.
// If the declaration is not accepted, the error wraps [ErrOld] or [ErrRefused]. If it cannot be saved, the host reports
// that, and [Host.Run] retries.
func (h *Host) Accept(name string, data []byte) error {
	h.acceptMu.Lock()
	defer h.acceptMu.Unlock()
	d, err := h.newDeclarationVerifier().Verify(name, data)
	switch {
	case errors.Is(err, ErrOld):
		h.log.Info("ignoring outdated declaration", "generation", d.Generation, "error", err)
		return err
	case err != nil:
		h.log.Error("declaration refused", "error", err)
		h.updateState(func(s *state) { s.Refused, s.RefusedCause = unverifiedGeneration(data), err.Error() })
		trySignal(h.reportDue)
		return err
	}
	if err := saveDeclaration(h.layout, d); err != nil {
		return h.retainUnsaved(d, data, err)
	}
	h.recordReplacedSecrets(d)
	h.callFaultInjectionHook(PointAccepted)
	h.configureStore(d)
	h.updateState(func(s *state) {
		isNew := !s.isCurrent(d)
		h.switchDeclaration(d)
		if !h.unsaved.supersedes(d) {
			h.unsaved = nil
		}
		if isNew {
			h.recordEndOfServing(s)
			h.gate.askAgain(h.waits.Confirmation)
		}
	})
	h.log.Info("declaration accepted", "node", d.Node, "generation", d.Generation, "epoch", d.Epoch)
	trySignal(h.reportDue)
	return nil
}

func (h *Host) newDeclarationVerifier() Verifier {
	s := h.snapshotState()
	v := Verifier{Node: h.cfg.Node, Key: ed25519.PublicKey(h.cfg.DeclarationKey), Epoch: s.Epoch, Generation: s.Seen}
	if current := h.currentDeclaration(); current != nil && current.Generation == s.Seen && current.Epoch == s.Epoch {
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
	h.canUpgrade.Store(h.cfg.Succession)
	defer h.canUpgrade.Store(false)
	h.loadPortGuard()
	h.closeGateAfterBoot()
	h.startProtection(ctx, &wg)
	wg.Go(func() { h.store.serveProxy(ctx) })
	wg.Go(func() { h.watchEngineEvents(ctx) })
	wg.Go(func() { h.monitorContainers(ctx) })
	wg.Go(func() { h.retryUnsaved(ctx) })
	wg.Go(func() { h.watchAddress(ctx) })
	wg.Go(func() { h.watchFirewall(ctx) })
	wg.Go(func() { h.watchWrittenFiles(ctx) })
	wg.Go(func() { h.archiveLogs(ctx) })
	stopControl, err := h.serveControlSocket()
	if err != nil {
		return err
	}
	defer stopControl()
	wg.Go(func() { h.watchGPUFaults(ctx) })
	layoutsChecked := make(chan struct{})
	wg.Go(func() { h.keepMIGLayouts(ctx, layoutsChecked) })
	awaitMIGLayouts(layoutsChecked)
	if h.cfg.Broker != nil {
		wg.Go(func() { h.runBrokerClient(ctx) })
	}
	h.log.Info("host started", "node", h.cfg.Node, "state", h.layout.State, "version", h.cfg.Version)
	wg.Go(func() { h.awaitConfirmation(ctx) })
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
	h.refreshStatuses(ctx)
	return h.Report(ctx)
}
