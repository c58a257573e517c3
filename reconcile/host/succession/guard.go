package succession

import (
	"context"
	"fmt"
	"log/slog"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
)

// Watch configures the guard, the watchdog process that supervises an upgrade.
type Watch struct {
	State string
	// Within is how long the upgraded mesh-host may take to send its first report to the controller.
	Within time.Duration
	// The Runs callback reports whether a mesh-host process is running. The Start callback starts one from
	// the installed binary.
	Runs  func() bool
	Start func() error
	// Served is true if a service manager restarts the host when it exits.
	Served bool
	Log    *slog.Logger
}

// restartGrace is how long [Watch.Guard] waits for a service manager to restart mesh-host, before starting it
// directly.
const restartGrace = 5 * time.Second

// Guard supervises a host upgrade, restarting the host as needed. The upgrade ends when the new binary sends
// its first report or is rolled back. Guard runs in the old binary, which is known to work.
func (w Watch) Guard(ctx context.Context) error {
	deadline := time.Now().Add(w.Within)
	lastAlive := time.Now()
	if !w.Served {
		lastAlive = lastAlive.Add(-restartGrace)
	}
	for {
		r := Read(w.State)
		trial := r.Trial
		switch {
		case trial == nil && r.Failed == nil: // the upgrade succeeded, or an operator stopped the host
			return nil
		case w.Runs() || (trial != nil && trial.Process.Pid != 0 && trial.Process.Alive()):
			lastAlive = time.Now()
			if trial == nil {
				return nil
			}
		case time.Since(lastAlive) > restartGrace:
			// No mesh-host is running, so start one. If the upgraded binary crashed, the new process marks
			// the upgrade as failed when it starts; see Elect.
			w.Log.Info("no host is running; starting one")
			if err := w.Start(); err != nil {
				w.Log.Error("failed to start the host", "error", err)
			}
			lastAlive = time.Now()
			continue // the new process may have changed the record, so read it again
		}
		if trial != nil && time.Now().After(deadline) {
			if err := w.abortTimedOutUpgrade(r); err != nil {
				return err
			}
		}
		if !backoff.Sleep(ctx, 200*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// abortTimedOutUpgrade is called when the new host binary has not sent the controller a report in time. It
// marks the upgrade as failed and kills that binary's process.
func (w Watch) abortTimedOutUpgrade(r Record) error {
	process := r.Trial.Process
	w.Log.Warn("new host binary did not send a report in time", "version", r.Trial.Version, "within", w.Within)
	if err := r.markUpgradeFailed(fmt.Sprintf("it did not send a report within %s", w.Within)); err != nil {
		return err
	}
	if process.Pid != 0 && process.Alive() {
		return syscall.Kill(process.Pid, syscall.SIGKILL)
	}
	return nil
}
