package parts

import (
	"encoding/json"
	"slices"
	"sync"

	"github.com/mesh-control/mesh/internal/protocol/errorrate"
	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// Node has a node's wanted parts, those of its last declaration, and its report. The zero value is a node that has left the mesh.
type Node struct {
	Set // in the last declaration; empty if there is none

	Epoch, Generation int64  // of the last declaration
	Hash              string // of the last declaration
	// ChangedIn has, by module, the generation that last changed or removed it, or a later one. A change of its grants counts.
	ChangedIn map[string]int64
	// Previous has each module as the node had applied it before that generation. Use [Node.Running].
	Previous Set

	Wanted     Set           // by composition
	WantedHash string        // "" if the node has not been composed yet
	Blocked    []api.Blocked // the modules that composition holds back

	Report    schema.Report // zero if the node has never reported; set it with [Node.WithReport]
	Suspended string        // who suspended pushes, when and why
	// Restored is set if the mesh was restored from a backup since the node's last push. The node may run something newer.
	Restored bool

	decoded *decodedReport
}

// decodedReport decodes each section of a report on first use.
type decodedReport struct {
	outcomes   func() schema.Outcomes
	ready      func() map[string]bool
	errorRates func() map[string]errorrate.Status
	failures   func() schema.Failures
	volumes    func() []schema.Volume
	manifests  func() map[string]string // nil if the host does not report what it runs
}

// WithReport returns n with another report.
func (n Node) WithReport(report schema.Report) Node {
	n.Report = report
	n.decoded = &decodedReport{
		outcomes:   sync.OnceValue(report.Outcomes),
		ready:      sync.OnceValue(report.ReadyModules),
		errorRates: sync.OnceValue(func() map[string]errorrate.Status { return errorrate.ReportOf(report) }),
		failures:   sync.OnceValue(report.Failures),
		volumes: sync.OnceValue(func() (all []schema.Volume) {
			_ = json.Unmarshal(report.Inventory[schema.InventoryVolumes], &all) // one node's malformed list must not stop the plans of all
			return all
		}),
		manifests: sync.OnceValue(func() (manifests map[string]string) {
			_ = json.Unmarshal(report.Inventory[schema.InventoryReleases], &manifests) // an old host has no such entry
			return manifests
		}),
	}
	return n
}

func (n Node) report() *decodedReport {
	if n.decoded == nil {
		return n.WithReport(n.Report).decoded
	}
	return n.decoded
}

// Exists reports whether the node is in the mesh.
func (n Node) Exists() bool { return n.Node != "" }

// OutcomeIn is [schema.Report.ModuleOutcome].
func (n Node) OutcomeIn(module string, generation int64) (outcome, cause string) {
	if !n.Exists() {
		return "", ""
	}
	return n.report().outcomes()(module, generation)
}

// Outcome returns a module's result in the node's last push.
func (n Node) Outcome(module string) (outcome, cause string) {
	return n.OutcomeIn(module, n.Generation)
}

// PushOutcome returns the result of a whole declaration, or "" if the node's last report does not cover that generation.
func (n Node) PushOutcome(generation int64) (outcome, cause string) {
	switch r := n.Report; {
	case generation == 0:
	case n.CannotSave(generation):
		return api.NodeFailed, r.Unsaved().Cause
	case r.Refused == generation:
		return api.NodeRefused, r.Cause
	case r.Seen == generation && r.Refused == 0 && api.ApplyFailed(r.Outcome):
		return r.Outcome, r.Cause
	case r.Applied == generation:
		return api.NodeApplied, ""
	}
	return "", ""
}

// CannotSave reports whether the host has received a generation, but cannot write it to its disk.
func (n Node) CannotSave(generation int64) bool {
	return generation > n.Report.Seen && generation == n.Report.Unsaved().Generation
}

// HasAppliedLastPush is also true for a node that was never pushed.
func (n Node) HasAppliedLastPush() bool { return n.Report.Applied == n.Generation }

// IsAheadOfBackup reports whether the node has received pushes that the restored mesh has forgotten.
func (n Node) IsAheadOfBackup() bool {
	return n.Restored && recovery.RunningGeneration(n.Report) > n.Generation
}

// Serves reports whether a version of the module runs on the node and is healthy.
func (n Node) Serves(module string) bool { return n.report().ready()[module] }

// ErrorRate returns what the node has reported about the requests of a module.
func (n Node) ErrorRate(module string) errorrate.Status { return n.report().errorRates()[module] }

// Volumes returns the volumes of all modules that the node has reported.
func (n Node) Volumes() []schema.Volume { return slices.Clone(n.report().volumes()) }

// Failures is [schema.Report.Failures].
func (n Node) Failures() schema.Failures { return n.report().failures() }

// FailureCause returns the error that the host has reported for one of the module's resources, or "". It prefers the resource that
// caused the node's failure.
func (n Node) FailureCause(module string) string {
	if blamed := n.Failures().Blame(n.Report.Resources, module); blamed.ID != "" {
		return blamed.ID + ": " + blamed.Message
	}
	return ""
}
