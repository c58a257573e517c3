package host

import (
	"cmp"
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

// handOverToDeclaredBinary upgrades the host after the update of its module. If the declared host binary
// differs from the running one, it prepares the new binary and returns [ErrHandover]. The module's
// outcome is then reported by the new binary, or by the old one if the upgrade is rolled back.
//
// It first waits for the updates in progress, because a new process restarts their health windows. Later ones cannot delay it.
func (t *moduleTurn) handOverToDeclaredBinary(ctx context.Context, u *moduleUpdate) error {
	if !t.upgrader.canUpgrade.Load() || hostModule(u.declaration) != t.Module {
		return nil
	}
	if err := t.Current.Err(); err != nil {
		return err
	}
	next, w := u.declaredHostBinary()
	if next.Digest == t.cfg.Program.Digest {
		return nil
	}
	if _, failed := u.lookupFailure(w.ID); failed || t.node.snapshotState().Held[w.ID].Attempt != "" {
		return nil
	}
	d := t.node.currentDeclaration()
	if f := succession.Read(t.layout.State).Failed; f != nil && f.Digest == next.Digest && f.Epoch == d.Epoch && f.Generation == d.Generation {
		u.recordFailedUpgrade(w, "new host binary failed: "+f.Cause)
		return nil
	}
	t.SetReady(u.readiness())
	if err := t.AwaitOthers(); err != nil {
		return err
	}
	if !t.upgrader.waitForBroker(t.Current) {
		u.recordFailure(cmp.Or(w.ID, t.Module), resourceFailure{cause: "cannot upgrade the host while the broker is unreachable"})
		return nil
	}
	d = t.node.currentDeclaration()
	record := succession.Read(t.layout.State)
	if err := record.Prepare(ctx, succession.Trial{Program: next, Epoch: d.Epoch, Generation: d.Generation}); err != nil {
		u.recordFailedUpgrade(w, err.Error())
		return nil
	}
	t.log.Info("handing over to new host binary", "node", t.cfg.Node, "version", next.Version, "digest", next.Digest)
	return ErrHandover
}

// hostModule returns the module whose runner upgrades the host. If d has no binary, that runner returns to the installed one.
func hostModule(d schema.Declaration) string {
	for i := range d.Resources {
		if r := &d.Resources[i]; r.Type == schema.TypeArchive && r.Path == programPath {
			return schema.ModuleOf(r.ID)
		}
	}
	return "host"
}

// recordFailedUpgrade records that switching to a new mesh-host binary failed, so that the switch is not
// retried. If the binary was installed locally instead of pushed, the failure is only logged.
func (u *moduleUpdate) recordFailedUpgrade(w DesiredResource, cause string) {
	if w.ID == "" { // the locally installed binary has no declared resource to mark as failed
		u.log.Warn("upgrade failed; keeping the current host binary", "error", cause)
		return
	}
	u.markResourceRolledBack(w, resourceFailure{cause: cause})
}

// declaredHostBinary returns the mesh-host executable that the declaration specifies, and the archive
// resource that contains it.
func (u *moduleUpdate) declaredHostBinary() (program succession.Program, from DesiredResource) {
	for _, w := range u.resources {
		switch {
		case w.Type == schema.TypeArchive && w.Path == programPath:
			program.Path, program.Digest, from = filepath.Join(u.layout.Path(w.Path), "mesh-host"), w.Digest, w
		case w.Type == schema.TypeFile && w.Path == programVersion:
			program.Version = strings.TrimSpace(string(w.Content))
		}
	}
	if from.ID == "" {
		return succession.Program{}, from
	}
	return program, from
}

func (u *upgrader) waitForBroker(ctx context.Context) bool {
	if u.cfg.Broker == nil {
		return true
	}
	for deadline := time.Now().Add(handoverBrokerTimeout); ; {
		if conn := u.broker.Load(); conn != nil && conn.State().Cause == nil && conn.State().Publishing {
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

// markBinaryHealthy records that the running mesh-host binary works. It does nothing until each
// module has had its first turn. A host that uses a broker must deliver a status report before calling it.
func (u *upgrader) markBinaryHealthy() {
	if !u.canUpgrade.Load() || !u.started.Load() || u.reported.Swap(true) {
		return
	}
	record := succession.Read(u.layout.State)
	if err := record.Report(u.cfg.Program); err != nil {
		u.log.Error("failed to mark the host binary as healthy", "error", err)
		u.reported.Store(false)
	}
}

// markStarted records that each module has had its first turn, or waits in it. A slow application must not fail the host's upgrade.
func (u *upgrader) markStarted() {
	u.started.Store(true)
	trySignal(u.resultDue) // a delivered report marks the binary as healthy
	if u.cfg.Broker == nil {
		u.markBinaryHealthy()
	}
}
