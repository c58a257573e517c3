package host

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/lock"
	"github.com/mesh-control/mesh/reconcile/host/internal/diskguard"
	"github.com/mesh-control/mesh/reconcile/host/internal/runner"
	"github.com/mesh-control/mesh/reconcile/host/services"
	"github.com/mesh-control/mesh/schema"
)

// Host reconciles one node. Create it with [Open], then call [Host.Run], or drive it step by step with
// [Host.Accept] and [Host.Converge].
type Host struct {
	environment

	lock          io.Closer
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
	soaker         soaker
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
	acceptor       acceptor
	reporter       reporter
	brokerClient   brokerClient
	commandRouter  commandRouter
	dataCommands   dataCommands
	data           dataMachine
	controlServer  controlServer
	guarded        guardedMachine
	dismantler     dismantler
	monitors       monitorSet
	restarter      restarter
	bundler        supportBundler
	notifier       notifier
	planner        modulePlanner
	factory        containerFactory
	jobService     jobService
	converger      converger
	order          moduleOrder
	pathWriter     pathWriter
	updater        updater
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

// Accept verifies a declaration, saves it to disk and makes it the current one. [Host.Converge] applies it.
// If the declaration is not accepted, the error wraps [ErrOld] or [ErrRefused]. If it cannot be saved, the host reports
// that, and [Host.Run] retries.
func (h *Host) Accept(name string, data []byte) error { return h.acceptor.accept(name, data) }

// Run receives declarations and commands from the broker, and reconciles the machine whenever something
// changes, until ctx is done. Containers and services keep running after it returns.
func (h *Host) Run(ctx context.Context) error {
	if err := h.ports.layout.enforceIsolation(); err != nil {
		return err
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	h.upgrader.canUpgrade.Store(h.cfg.Succession)
	defer h.upgrader.canUpgrade.Store(false)
	h.ports.loadPortGuard(ctx)
	h.gate.closeGateAfterBoot()
	h.freeLeakedPorts(ctx)
	h.guarded.startProtection(ctx, &wg)
	wg.Go(func() { h.store.serveProxy(ctx) })
	wg.Go(func() { h.notifier.watchEngineEvents(ctx) })
	wg.Go(func() { h.monitors.monitorContainers(ctx) })
	wg.Go(func() { h.soaker.runSoaks(ctx) })
	wg.Go(func() { h.acceptor.retryUnsaved(ctx) })
	wg.Go(func() { h.address.watchAddress(ctx) })
	wg.Go(func() { h.firewall.watchFirewall(ctx) })
	wg.Go(func() { h.written.watchWrittenFiles(ctx) })
	wg.Go(func() { h.logKeeper.archiveLogs(ctx) })
	wg.Go(func() { h.commandRouter.backups.RemoveAbandonedScratch(ctx) })
	stopControl, err := h.controlServer.serveControlSocket()
	if err != nil {
		return err
	}
	defer stopControl()
	wg.Go(func() { h.devices.watchGPUFaults(ctx) })
	layoutsChecked := make(chan struct{})
	wg.Go(func() { h.devices.keepMIGLayouts(ctx, layoutsChecked) })
	awaitMIGLayouts(layoutsChecked)
	if h.cfg.Broker != nil {
		wg.Go(func() { h.brokerClient.runBrokerClient(ctx) })
	}
	h.log.Info("host started", "node", h.cfg.Node, "state", h.layout.State, "version", h.cfg.Version)
	wg.Go(func() { h.gate.awaitConfirmation(ctx) })
	return h.converger.newNodeLoop().run(ctx)
}

// Serve runs the registry proxy through which the engine pulls images, until ctx is done. It is not needed
// with [Host.Run].
func (h *Host) Serve(ctx context.Context) { h.store.serveProxy(ctx) }

// Observe observes the machine and returns an up-to-date report, without changing any resource.
func (h *Host) Observe(ctx context.Context) schema.Report {
	h.statuses.refreshStatuses(ctx)
	return h.Report(ctx)
}
