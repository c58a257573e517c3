package host

import (
	"log/slog"
	"strings"

	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/timing"
	"github.com/mesh-control/mesh/schema"
)

// environment is what every part of the host needs. It does not change after [Open].
type environment struct {
	cfg       Config
	layout    Layout
	waits     *timing.Waits
	log       *slog.Logger
	identity  Identity
	trust     trustRecord
	engine    *engine.Engine // nil if no engine is configured
	reportDue chan struct{}  // requests a report
	resultDue chan struct{}  // requests a report at once, because a release may be waiting for it
}

// ownerLabels returns the labels that identify the containers, networks and volumes that this host created.
func (e *environment) ownerLabels() map[string]string {
	return map[string]string{
		engine.LabelMesh: e.cfg.Mesh, engine.LabelKey: e.trust.First, engine.LabelNode: e.cfg.Node,
	}
}

// engineNetworkName returns the engine's name for a declared network.
func (e *environment) engineNetworkName(declared string) string {
	if engine.BuiltIn(declared) {
		return declared
	}
	if name, isInternal := strings.CutSuffix(declared, schema.InternalNetworkSuffix); isInternal {
		return engine.InternalNetworkPrefix + e.cfg.Node + "." + name
	}
	return "mesh." + e.cfg.Node + "." + declared
}
