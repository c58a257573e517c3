package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/succession"
	"github.com/mesh-control/mesh/reconcile/host/systemd"
)

// systemdService returns the systemd service definition for this host.
func (o *options) systemdService() (systemd.Service, error) {
	self, err := os.Executable()
	command := []string{self, "run"}
	for _, flag := range [][2]string{{"--root", o.root}, {"--config", o.config}} {
		if flag[1] != "" {
			command = append(command, flag[0], flag[1])
		}
	}
	return systemd.Service{Root: o.layout().Root, Config: o.configFile(), Command: command}, err
}

// shouldUseSystemd reports whether to run the host as a systemd unit. systemd must be running, and --root
// must be outside the temporary directory. A unit with a temporary root would lose its files on reboot.
func (o *options) shouldUseSystemd() bool {
	return systemd.Runs() && !strings.HasPrefix(o.root, os.TempDir()+"/")
}

// startWithSystemd enables and starts the host's unit, and waits until the host responds.
func (o *options) startWithSystemd(cmd *cobra.Command) error {
	layout := o.layout()
	if pid := host.Running(layout); pid != 0 {
		fmt.Fprintf(cmd.OutOrStdout(), "host is running with PID %d\n", pid)
		return nil
	}
	service, err := o.systemdService()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), serviceStartTimeout)
	defer cancel()
	if err := service.Start(ctx); err != nil {
		return err
	}
	unit := systemd.Unit(service.Root)
	if err := host.WaitRunning(ctx, layout); err != nil {
		return fmt.Errorf("the host is not responding; see journalctl -u %s: %w", unit, err)
	}
	fmt.Fprintf(cmd.OutOrStdout(), "host is running with PID %d and will start at boot; log: journalctl -u %s\n", host.Running(layout), unit)
	return nil
}

// serviceStartTimeout is how long systemd has to reload its units and start the host. A reload alone can take more
// than ten seconds on a slow machine.
const serviceStartTimeout = 90 * time.Second

// stopTimeout is how long a host has to shut down before it is killed.
const stopTimeout = 30 * time.Second

// stopHostProcess stops the host, but not its workloads, and prevents systemd from restarting it. It returns
// the host's PID, or 0 if none was running.
func (o *options) stopHostProcess(ctx context.Context) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	record := succession.Read(o.layout().State)
	if err := record.Withdraw(); err != nil {
		return 0, err
	}
	systemdPID := 0
	if systemd.Runs() {
		service, err := o.systemdService()
		if err != nil {
			return 0, err
		}
		systemdPID = host.Running(o.layout())
		if err := service.Stop(ctx); err != nil {
			return 0, err
		}
	}
	pid, err := host.StopRunning(ctx, o.layout())
	return cmp.Or(pid, systemdPID), err
}
