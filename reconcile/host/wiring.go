package host

import (
	"log/slog"
	"net/http"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/host/internal/drift"
	"github.com/mesh-control/mesh/reconcile/host/internal/runner"
	"github.com/mesh-control/mesh/reconcile/host/internal/timing"
	"github.com/mesh-control/mesh/registry"
)

// newHost returns a host with the parts whose creation cannot fail. The caller opens the others, and then calls wire again.
func newHost(cfg Config, layout Layout, log *slog.Logger) *Host {
	h := &Host{
		environment: environment{
			cfg: cfg, layout: layout, waits: &timing.Default, log: log, reportDue: make(chan struct{}, 1), resultDue: make(chan struct{}, 1),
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
}
