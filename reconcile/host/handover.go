package host

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/host/succession"
	"github.com/mesh-control/mesh/schema"
)

// Paths used to upgrade mesh-host. To request an upgrade, a declaration places an archive with the new binary
// at programPath, and a version file at programVersion. If no such archive is declared, the node runs its
// originally installed binary.
const (
	programPath    = "/var/lib/mesh/programs/host"
	programVersion = "/var/lib/mesh/programs/host.version"
)

// ErrHandover is returned by [Host.Run] when this process must exit so that a new host process can take
// over, as in a self-upgrade. See package succession.
var ErrHandover = errors.New("handing over to a new host process")

// handoverBrokerTimeout is how long a self-upgrade waits for a broker connection, which the new host binary
// needs to send its first report.
const handoverBrokerTimeout = 30 * time.Second

// handOverToDeclaredBinary upgrades the host at the end of a reconcile pass. If the declared host binary
// differs from the running one, it prepares the new binary and returns [ErrHandover]. The declaration's
// outcome is then reported by the new binary, or by the old one if the upgrade is rolled back.
func (h *Host) handOverToDeclaredBinary(ctx context.Context, p *reconcilePass) error {
	if !h.canUpgrade.Load() {
		return nil
	}
	next, w := h.declaredHostBinary(p)
	if next.Digest == h.cfg.Program.Digest {
		return nil
	}
	if _, failed := p.lookupFailure(w.ID); failed || h.snapshotState().Held[w.ID].Attempt != "" {
		return nil
	}
	record := succession.Read(h.layout.State)
	trial := succession.Trial{Program: next, Epoch: p.declaration.Epoch, Generation: p.declaration.Generation}
	if f := record.Failed; f != nil && f.Digest == next.Digest && f.Epoch == trial.Epoch && f.Generation == trial.Generation {
		h.recordFailedUpgrade(p, w, "new host binary failed: "+f.Cause)
		return nil
	}
	if !h.waitForBroker(ctx) {
		p.recordFailure(w.ID, resourceFailure{cause: "cannot upgrade the host while the broker is unreachable"})
		return nil
	}
	if err := record.Prepare(ctx, trial); err != nil {
		h.recordFailedUpgrade(p, w, err.Error())
		return nil
	}
	h.log.Info("handing over to new host binary", "node", h.cfg.Node, "version", next.Version, "digest", next.Digest)
	return ErrHandover
}

// recordFailedUpgrade records that switching to a new mesh-host binary failed, so that the switch is not
// retried. If the binary was installed locally instead of pushed, the failure is only logged.
func (h *Host) recordFailedUpgrade(p *reconcilePass, w DesiredResource, cause string) {
	if w.ID == "" { // the locally installed binary has no declared resource to mark as failed
		h.log.Warn("upgrade failed; keeping the current host binary", "error", cause)
		return
	}
	p.markResourceRolledBack(w, resourceFailure{cause: cause})
}

// declaredHostBinary returns the mesh-host executable that the declaration specifies, and the archive
// resource that contains it.
func (h *Host) declaredHostBinary(p *reconcilePass) (program succession.Program, from DesiredResource) {
	for _, w := range p.wanted {
		switch {
		case w.Type == schema.TypeArchive && w.Path == programPath:
			program.Path, program.Digest, from = filepath.Join(h.layout.Path(w.Path), "mesh-host"), w.Digest, w
		case w.Type == schema.TypeFile && w.Path == programVersion:
			program.Version = strings.TrimSpace(string(w.Content))
		}
	}
	if from.ID == "" {
		return succession.Program{}, from
	}
	return program, from
}

func (h *Host) waitForBroker(ctx context.Context) bool {
	if h.cfg.Broker == nil {
		return true
	}
	for deadline := time.Now().Add(handoverBrokerTimeout); ; {
		if conn := h.broker.Load(); conn != nil && conn.State().Cause == nil && conn.State().Publishing {
			return true
		}
		if time.Now().After(deadline) {
			return false
		}
		if !backoff.Sleep(ctx, 100*time.Millisecond) {
			return false
		}
	}
}

// markBinaryHealthy records that the running mesh-host binary works. It does nothing until the first
// reconcile pass has completed. A host that uses a broker must deliver a status report before calling it.
func (h *Host) markBinaryHealthy() {
	if !h.canUpgrade.Load() || !h.passCompleted.Load() || h.reported.Swap(true) {
		return
	}
	record := succession.Read(h.layout.State)
	if err := record.Report(h.cfg.Program); err != nil {
		h.log.Error("failed to mark the host binary as healthy", "error", err)
		h.reported.Store(false)
	}
}
