package main

import (
	"cmp"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/succession"
	"github.com/mesh-control/mesh/reconcile/host/systemd"
)

// firstReportTimeout is how long an upgraded host has to deliver its first report to the broker.
const firstReportTimeout = 90 * time.Second

func openLog(layout host.Layout) (*os.File, error) {
	return os.OpenFile(layout.LogFile(), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
}

// startUpgradeWatchdog starts the old (currently running) mesh-host binary as a watchdog process. The
// watchdog rolls the upgrade back if the new binary fails. The caller must have closed the Host.
func (o *options) startUpgradeWatchdog() error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	log, err := openLog(o.layout())
	if err != nil {
		return err
	}
	defer log.Close()
	if err := o.newDetachedHostCommand(self, "guard", log).Start(); err != nil {
		return fmt.Errorf("start the upgrade guard process: %w", err)
	}
	return nil
}

// runUpgradeGuard supervises a host upgrade. It keeps a host process running until either the new version has
// sent its first report or the previous version is restored.
func (o *options) runUpgradeGuard(cmd *cobra.Command, _ []string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	layout := o.layout()
	installed := cmp.Or(succession.Read(layout.State).Installed, self)
	watch := succession.Watch{
		State: layout.State, Within: firstReportTimeout, Log: slog.New(slog.NewTextHandler(os.Stderr, nil)),
		Served: systemd.Runs() && os.Getenv("INVOCATION_ID") != "",
		Runs:   func() bool { return host.Running(layout) != 0 },
		Start: func() error {
			log, err := openLog(layout)
			if err != nil {
				return err
			}
			defer log.Close()
			child := o.newDetachedHostCommand(installed, "run", log)
			if err := child.Start(); err != nil {
				return err
			}
			go func() { _ = child.Wait() }()
			return nil
		},
	}
	return watch.Guard(cmd.Context())
}
