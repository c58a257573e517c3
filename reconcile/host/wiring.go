package host

import (
	"log/slog"
	"net/http"
	"os"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/drift"
	"github.com/mesh-control/mesh/reconcile/host/internal/mig"
	"github.com/mesh-control/mesh/reconcile/host/internal/runner"
	"github.com/mesh-control/mesh/reconcile/host/internal/timing"
	"github.com/mesh-control/mesh/reconcile/host/internal/usage"
	"github.com/mesh-control/mesh/reconcile/host/services"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// newHost returns a host with the parts whose creation cannot fail. The caller opens the others, and then calls wire again.
func newHost(cfg Config, layout Layout, log *slog.Logger) *Host {
	fingerprint := pki.KeyFingerprint(cfg.DeclarationKey)
	h := &Host{
		environment: environment{
			cfg: cfg, layout: layout, waits: &timing.Default, log: log, reportDue: make(chan struct{}, 1), resultDue: make(chan struct{}, 1),
			trust: trustRecord{First: fingerprint, Present: fingerprint},
		},
		owned:       openOwnedResourceStore(layout),
		locks:       newNodeLocks(),
		surveyDue:   make(chan struct{}, 1),
		monitorsDue: dueModules{signal: make(chan struct{}, 1)},
		overlaps:    overlaps{measure: measureMemory},
		node:        nodeState{modules: moduleRecords{}},
		archives: archiveStore{
			archiveFiles: drift.NewArchives(layout.statePath("archive-files")),
			httpClient:   &http.Client{Transport: registry.IdleTimeout(http.DefaultTransport.(*http.Transport).Clone(), registry.DefaultIdle)},
		},
		volumeStore: volumeStore{adopted: loadAnonymousVolumeRecords(layout)},
		written:     writtenFiles{newVolumes: loadNameFile(layout.statePath("volumes-new.json")), found: map[string][]written.Path{}},
		healthLog:   healthLog{health: map[string]probeResult{}, restarts: map[string]restartHistory{}},
	}
	h.written.parking.sources = loadNameFile(layout.statePath("volumes-parked.json"))
	h.runners = runner.NewSet(h.waits, func() { trySignal(h.reportDue) })
	h.wire()
	return h
}

// wire gives each part of the host the others that it uses. Call it again after opening or replacing one.
func (h *Host) wire() {
	h.node.environment = &h.environment
	h.node.releases = h.releases
	h.node.runners = h.runners
	h.node.secrets = &h.secrets
	h.node.upgrader = &h.upgrader

	h.resolver.environment = &h.environment
	h.resolver.node = &h.node
	h.resolver.releases = h.releases
	h.resolver.secrets = &h.secrets

	h.archives.environment = &h.environment
	h.archives.owned = h.owned
	h.archives.releases = h.releases
	h.archives.store = h.store

	h.routes.environment = &h.environment
	h.routes.monitorsDue = &h.monitorsDue
	h.routes.prober = h.prober

	h.ingressTable.environment = &h.environment
	h.ingressTable.releases = h.releases

	h.containerFiles.environment = &h.environment

	h.volumeStore.environment = &h.environment
	h.volumeStore.locks = h.locks
	h.volumeStore.node = &h.node
	h.volumeStore.releases = h.releases

	h.written.environment = &h.environment
	h.written.node = &h.node
	h.written.runners = h.runners
	h.written.parking.files = &h.written
	h.written.parking.volumes = &h.volumeStore
	h.written.unsaved.files = &h.written

	h.observer.environment = &h.environment
	h.observer.node = &h.node
	h.observer.owned = h.owned
	h.observer.releases = h.releases
	h.observer.supervisor = h.supervisor

	h.healthLog.environment = &h.environment
	h.healthLog.node = &h.node

	h.statuses.environment = &h.environment
	h.statuses.archives = &h.archives
	h.statuses.gate = &h.gate
	h.statuses.healthLog = &h.healthLog
	h.statuses.node = &h.node
	h.statuses.observer = &h.observer
	h.statuses.prober = h.prober
	h.statuses.releases = h.releases
	h.statuses.resolver = &h.resolver
	h.statuses.routes = &h.routes
	h.statuses.secrets = &h.secrets
	h.statuses.supervisor = h.supervisor
	h.statuses.surveyor = &h.surveyor

	h.surveyor.environment = &h.environment
	h.surveyor.node = &h.node
	h.surveyor.observer = &h.observer
	h.surveyor.presentImages = &h.presentImages
	h.surveyor.releases = h.releases
	h.surveyor.upgrader = &h.upgrader
	h.surveyor.volumeStore = &h.volumeStore

	h.ports.environment = &h.environment
	h.ports.firewall = &h.firewall
	h.ports.node = &h.node

	h.firewall.environment = &h.environment
	h.firewall.node = &h.node
	h.firewall.ports = &h.ports

	h.protection.environment = &h.environment
	h.protection.node = &h.node
	h.protection.overlaps = &h.overlaps

	h.logKeeper.environment = &h.environment
	h.logKeeper.protection = &h.protection
	h.logKeeper.secrets = &h.secrets
	h.logKeeper.supervisor = h.supervisor

	h.gate.environment = &h.environment
	h.gate.broker = &h.broker
	h.gate.node = &h.node
	h.gate.protection = &h.protection
	h.gate.runners = h.runners
	h.gate.statuses = &h.statuses

	h.site.environment = &h.environment
	h.site.node = &h.node
	h.site.store = h.store

	h.devices.environment = &h.environment
	h.devices.locks = h.locks
	h.devices.node = &h.node
	h.devices.observer = &h.observer
	h.devices.resolver = &h.resolver

	h.prefetcher.environment = &h.environment
	h.prefetcher.locks = h.locks
	h.prefetcher.node = &h.node
	h.prefetcher.presentImages = &h.presentImages
	h.prefetcher.store = h.store

	h.pruner.environment = &h.environment
	h.pruner.locks = h.locks
	h.pruner.logKeeper = &h.logKeeper
	h.pruner.node = &h.node
	h.pruner.owned = h.owned
	h.pruner.presentImages = &h.presentImages
	h.pruner.releases = h.releases
	h.pruner.store = h.store

	h.upgrader.environment = &h.environment
	h.upgrader.broker = &h.broker
	h.upgrader.runners = h.runners

	h.guests.environment = &h.environment
	h.guests.node = &h.node

	h.address.environment = &h.environment
	h.address.node = &h.node

	h.inventory.environment = &h.environment
	h.inventory.node = &h.node

	// The remaining parts have no state of their own.
	env := &h.environment
	h.acceptor = acceptor{
		environment: env, broker: &h.broker, gate: &h.gate, node: &h.node, resolver: &h.resolver, store: h.store,
	}
	h.reporter = reporter{
		environment: env, address: &h.address, devices: &h.devices, routes: &h.routes, firewall: &h.firewall, gate: &h.gate,
		ingressTable: &h.ingressTable, inventory: &h.inventory, node: &h.node, prefetcher: &h.prefetcher,
		protection: &h.protection, releases: h.releases, runners: h.runners, site: &h.site, written: &h.written,
	}
	h.brokerClient = brokerClient{
		environment: env, acceptor: &h.acceptor, broker: &h.broker, commandRouter: &h.commandRouter,
		inventory: &h.inventory, ports: &h.ports, reporter: &h.reporter, upgrader: &h.upgrader,
	}
	h.commandRouter = commandRouter{
		environment: env, bundler: &h.bundler, data: &h.data, dataCommands: &h.dataCommands, devices: &h.devices,
		gate: &h.gate, guarded: &h.guarded, guests: &h.guests, ingressTable: &h.ingressTable,
		inventory: &h.inventory, jobService: &h.jobService, logKeeper: &h.logKeeper, node: &h.node, ports: &h.ports,
		pruner: &h.pruner, restarter: &h.restarter, site: &h.site, supervisor: h.supervisor, upgrader: &h.upgrader,
		written: &h.written,
	}
	h.commandRouter.backups = h.commandRouter.newBackupRunner()
	h.protection.backups = h.commandRouter.backups // which knows the restore points in use
	h.dataCommands = dataCommands{
		environment: env, node: &h.node, releases: h.releases, runners: h.runners, statuses: &h.statuses,
		volumeStore: &h.volumeStore,
	}
	h.data = dataMachine{
		environment: env, locks: h.locks, logKeeper: &h.logKeeper, node: &h.node, runners: h.runners,
		supervisor: h.supervisor, volumeStore: &h.volumeStore, written: &h.written,
	}
	h.controlServer = controlServer{
		environment: env, acceptor: &h.acceptor, brokerClient: &h.brokerClient, node: &h.node, planner: &h.planner,
		protection: &h.protection, reporter: &h.reporter,
	}
	h.guarded = guardedMachine{
		environment: env, node: &h.node, protection: &h.protection, pruner: &h.pruner, restarter: &h.restarter,
		volumeStore: &h.volumeStore,
	}
	h.dismantler = dismantler{
		environment: env, firewall: &h.firewall, node: &h.node, owned: h.owned, ports: &h.ports, routes: &h.routes,
		supervisor: h.supervisor, volumeStore: &h.volumeStore, written: &h.written,
	}
	h.monitors = monitorSet{
		environment: env, gate: &h.gate, healthLog: &h.healthLog, monitorsDue: &h.monitorsDue, node: &h.node,
		notifier: &h.notifier, prober: h.prober, protection: &h.protection, releases: h.releases,
		resolver: &h.resolver, routes: &h.routes, runners: h.runners,
	}
	h.restarter = restarter{
		environment: env, gate: &h.gate, node: &h.node, notifier: &h.notifier, observer: &h.observer,
		planner: &h.planner, prober: h.prober, protection: &h.protection, releases: h.releases, routes: &h.routes,
		runners: h.runners, secrets: &h.secrets, supervisor: h.supervisor,
	}
	h.bundler = supportBundler{environment: env, node: &h.node, reporter: &h.reporter, resolver: &h.resolver}
	h.notifier = notifier{environment: env, monitorsDue: &h.monitorsDue, runners: h.runners, surveyDue: h.surveyDue}
	h.planner = modulePlanner{
		environment: env, node: &h.node, observer: &h.observer, owned: h.owned, releases: h.releases,
		resolver: &h.resolver, surveyor: &h.surveyor,
	}
	h.factory = containerFactory{
		environment: env, containerFiles: &h.containerFiles, gate: &h.gate, guests: &h.guests, node: &h.node,
		releases: h.releases, store: h.store, volumeStore: &h.volumeStore, written: &h.written,
	}
	h.jobService = jobService{
		environment: env, archives: &h.archives, containerFiles: &h.containerFiles, factory: &h.factory, gate: &h.gate,
		logKeeper: &h.logKeeper, node: &h.node, pathWriter: &h.pathWriter, prefetcher: &h.prefetcher,
		protection: &h.protection, resolver: &h.resolver, secrets: &h.secrets, store: h.store,
	}
	h.converger = converger{
		environment: env, firewall: &h.firewall, gate: &h.gate, node: &h.node, prefetcher: &h.prefetcher,
		pruner: &h.pruner, runners: h.runners, statuses: &h.statuses, supervisor: h.supervisor,
		surveyDue: h.surveyDue, surveyor: &h.surveyor, updater: &h.updater, upgrader: &h.upgrader,
		volumeStore: &h.volumeStore,
	}
	h.order = moduleOrder{environment: env, node: &h.node, owned: h.owned, releases: h.releases}
	h.pathWriter = pathWriter{
		environment: env, containerFiles: &h.containerFiles, locks: h.locks, node: &h.node, owned: h.owned,
	}
	h.soaker = soaker{
		environment: env, due: make(chan struct{}, 1), node: &h.node, releases: h.releases, routes: &h.routes, runners: h.runners,
		secrets: &h.secrets,
	}
	h.updater = updater{
		environment: env, archives: &h.archives, containerFiles: &h.containerFiles, factory: &h.factory,
		firewall: &h.firewall, gate: &h.gate, healthLog: &h.healthLog, locks: h.locks, logKeeper: &h.logKeeper,
		monitorsDue: &h.monitorsDue, node: &h.node, observer: &h.observer, order: &h.order, overlaps: &h.overlaps,
		owned: h.owned, pathWriter: &h.pathWriter, planner: &h.planner, prefetcher: &h.prefetcher, prober: h.prober,
		protection: &h.protection, pruner: &h.pruner, releases: h.releases, resolver: &h.resolver, routes: &h.routes,
		runners: h.runners, secrets: &h.secrets, supervisor: h.supervisor, volumeStore: &h.volumeStore,
		soaksDue: h.soaker.due, written: &h.written,
	}
}

func (h *Host) loadStateAndOpenSubsystems() error {
	err := checkNodeKeysExist(h.layout)
	if err != nil {
		return err
	}
	if h.identity, err = LoadIdentity(h.layout); err != nil {
		return err
	}
	if h.trust, err = recordTrust(h.layout, h.cfg.DeclarationKey); err != nil {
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
		State: h.layout.State, Root: h.layout.Root, Log: h.log, Changed: func() { h.notifier.notifyModuleChanged("") },
		Held: func() { h.callFaultInjectionHook(PointHeld) }, Recorded: func() { h.callFaultInjectionHook(PointRecorded) },
	}); err != nil {
		return err
	}
	if h.store, err = openArtifactStore(h.cfg.ProxyAddress(), h.engine != nil, h.identity, h.log); err != nil {
		h.supervisor.Close()
		return err
	}
	h.wire()
	h.resolver.loadSecretsIntoRedactor()
	if h.node.declaration != nil {
		h.acceptor.configureStore(*h.node.declaration)
	}
	return nil
}
