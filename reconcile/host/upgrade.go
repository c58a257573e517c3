package host

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/internal/runner"
	"github.com/mesh-control/mesh/reconcile/host/succession"
)

// upgrader replaces the running host binary; see package succession.
type upgrader struct {
	*environment
	broker  *atomic.Pointer[bus.Conn]
	runners *runner.Set

	canUpgrade atomic.Bool // self-upgrade is possible: Run is active and Config.Succession is set
	started    atomic.Bool // each module has had its first turn
	reported   atomic.Bool // the broker has confirmed a report since then
	restarting atomic.Bool // Run should return, so that the host can restart
}

// prepareUpgrade is the first step of the upgrade command. It changes nothing, and returns the running host
// version and the version that a restart would run.
func (u *upgrader) prepareUpgrade(ctx context.Context, _ command.Order) (any, error) {
	if !u.canUpgrade.Load() {
		return nil, errors.New("this host was started without self-upgrade support")
	}
	record, err := u.waitUntilBinaryHealthy(ctx)
	if err != nil {
		return nil, err
	}
	path, err := installedBinaryPath(record)
	if err != nil {
		return nil, err
	}
	version, err := succession.Version(ctx, cmp.Or(record.Current.Path, path))
	return command.UpgradeOut{Before: u.cfg.Version, After: cmp.Or(record.Current.Version, version)}, err
}

// installedBinaryPath returns the path of the mesh-host binary installed on the machine. That is the running
// executable, unless the host has switched to a binary delivered by a module.
func installedBinaryPath(record succession.Record) (string, error) {
	if record.Current.Path != "" {
		return record.Installed, nil
	}
	return os.Executable()
}

// requestRestart makes [Host.Run] return [ErrHandover], so that the host restarts.
func (u *upgrader) requestRestart(context.Context) error {
	record := succession.Read(u.layout.State)
	if record.Trial != nil {
		return nil // a host upgrade is already in progress, and will restart the host
	}
	path, err := installedBinaryPath(record)
	if err == nil {
		err = record.PrepareRestart(path)
	}
	if err != nil {
		return err
	}
	u.restarting.Store(true)
	u.runners.Broadcast()
	return nil
}

// verifyUpgrade runs after mesh-host has restarted for an upgrade. It checks that the running version is the
// one that prepareUpgrade expected.
func (u *upgrader) verifyUpgrade(ctx context.Context, prepared json.RawMessage) (any, error) {
	var expected command.UpgradeOut
	if err := json.Unmarshal(prepared, &expected); err != nil {
		return nil, err
	}
	record, err := u.waitUntilBinaryHealthy(ctx)
	if err != nil {
		return nil, err
	}
	actual := command.UpgradeOut{Before: expected.Before, After: u.cfg.Version}
	if actual == expected {
		return actual, nil
	}
	err = fmt.Errorf("expected host version %s after the upgrade, but %s is running", expected.After, actual.After)
	if record.Failed != nil {
		err = fmt.Errorf("%w: %s", err, record.Failed.Cause)
	}
	return actual, err
}

// waitUntilBinaryHealthy waits until markBinaryHealthy has recorded that the running mesh-host works. Call it
// before starting an upgrade.
//
// The wait matters when an upgrade targets the binary that is already running. A late markBinaryHealthy call
// could otherwise mark that upgrade as successful before the host has restarted.
func (u *upgrader) waitUntilBinaryHealthy(ctx context.Context) (succession.Record, error) {
	for {
		if record := succession.Read(u.layout.State); record.Trial == nil && u.reported.Load() {
			return record, nil
		}
		if !backoff.Sleep(ctx, 100*time.Millisecond) {
			return succession.Record{}, ctx.Err()
		}
	}
}
