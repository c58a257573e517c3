package genesis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/ports"
	"github.com/mesh-control/mesh/genesis/internal/preflight"
	"github.com/mesh-control/mesh/genesis/internal/servers"
)

// Level is the severity of a [Check].
type Level string

// Check levels. Fail prevents the installation from starting.
const (
	OK   Level = "ok"
	Warn Level = "warn"
	Fail Level = "fail"
)

// Check is the result of one preflight check.
type Check struct {
	Name    string // for example "disk"
	Level   Level
	Message string
	Fix     string // suggested remedy; empty if Level is [OK]
}

func (c Check) String() string {
	line := fmt.Sprintf("%-5s %-11s %s", c.Level, c.Name, c.Message)
	if c.Fix != "" {
		line += "\n" + fmt.Sprintf("%-17s fix: %s", "", c.Fix)
	}
	return line
}

// Preflight checks for problems that would make the installation fail. It changes nothing on the machine.
func (in *Installer) Preflight(ctx context.Context) ([]Check, error) {
	if err := in.resolveInstallDir(); err != nil {
		return nil, err
	}
	if err := errors.Join(in.applyDefaults(), in.chooseFoundation()); err != nil {
		return nil, err
	}
	in.setDefaultAddress()
	var checks []Check
	for _, c := range preflight.Run(ctx, in.preflightTarget()) {
		checks = append(checks, Check{Name: c.Name, Level: Level(c.Level), Message: c.Message, Fix: c.Fix})
	}
	return checks, nil
}

func (in *Installer) preflightTarget() preflight.Target {
	return preflight.Target{
		Layout: in.layout(), Mesh: in.Mesh, Node: in.Node, Address: in.Address, PublicAddress: in.PublicAddress, Engine: in.engineSocket(),
		Source: in.Source, Programs: in.Programs, Carried: in.carriedDirectory(), Toolchains: in.Toolchains,
		Port: in.Port, Containers: in.Foundation == FoundationContainers, External: in.services, Restoring: in.restoring,
	}
}

// runPreflight is the first installation phase. It checks the machine and saves the settings for PostgreSQL,
// the broker and the registry: their ports, and whether they run as processes or containers.
func (in *Installer) runPreflight(ctx context.Context) (string, error) {
	if err := in.requirePreflightSuccess(ctx, in.Out); err != nil {
		return "", err
	}
	if err := in.chooseAndSaveServerSettings(); err != nil {
		return "", err
	}
	return fmt.Sprintf("node %s at %s, ports from %d", in.Node, in.Address, in.ports.Registry), nil
}

// requirePreflightSuccess runs the preflight checks, prints the warnings, and returns all failures as one error.
func (in *Installer) requirePreflightSuccess(ctx context.Context, warnings io.Writer) error {
	checks, err := in.Preflight(ctx)
	if err != nil {
		return err
	}
	var problems []error
	for _, check := range checks {
		switch check.Level {
		case OK:
		case Warn:
			fmt.Fprintf(warnings, "      %s\n", check)
		case Fail:
			problems = append(problems, fmt.Errorf("%s; %s", check.Message, check.Fix))
		}
	}
	return errors.Join(problems...)
}

// preflightNewInstallation runs the preflight checks before anything is written, so that a rejected
// installation leaves no files.
func (in *Installer) preflightNewInstallation(ctx context.Context) error {
	if fsutil.Exists(in.layout().JournalFile()) {
		return nil
	}
	if err := in.requirePreflightSuccess(ctx, io.Discard); err != nil {
		return fmt.Errorf("preflight failed, nothing was changed: %w", err)
	}
	return nil
}

// chooseAndSaveServerSettings chooses the address and ports of the mesh's servers. It saves the ports in the
// installation directory, along with whether the servers run as processes or containers.
func (in *Installer) chooseAndSaveServerSettings() (err error) {
	in.setDefaultAddress()
	isTaken := func(port *int) bool {
		return *port != 0 && !ports.IsFreeFor(in.Foundation == FoundationContainers, in.Address, *port)
	}
	if recorded, err := ports.Read(in.layout()); err == nil && !in.layout().PortsAreFinal() && slices.ContainsFunc(recorded.All(), isTaken) {
		if err := os.Remove(in.layout().PortsFile()); err != nil {
			return err
		}
	}
	fixed := servers.FixedPorts(in.Foundation == FoundationContainers, in.services)
	if in.ports, err = ports.Choose(in.layout(), in.Address, cmp.Or(in.Port, ports.DefaultFirst), fixed); err != nil {
		return err
	}
	if err := in.recordServices(); err != nil {
		return err
	}
	if in.PublicAddress != "" {
		if err := fsutil.WriteFile(in.layout().PublicAddressFile(), []byte(in.PublicAddress), 0o600); err != nil {
			return err
		}
	}
	return errors.Join(fsutil.WriteFile(in.layout().FoundationFile(), []byte(in.Foundation), 0o600), in.saveExternal())
}
