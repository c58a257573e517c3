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
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/install/external"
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
func (in *Installer) Preflight(ctx context.Context) (checks []Check, err error) {
	err = in.run(func(s *installSteps) error {
		checks, err = s.preflight(ctx)
		return err
	})
	return checks, err
}

func (in *installSteps) preflight(ctx context.Context) ([]Check, error) {
	if err := in.ResolveDir(); err != nil {
		return nil, err
	}
	if err := errors.Join(in.applyDefaults(), in.ChooseFoundation()); err != nil {
		return nil, err
	}
	in.SetDefaultAddress()
	var checks []Check
	for _, c := range preflight.Run(ctx, in.preflightTarget()) {
		checks = append(checks, Check{Name: c.Name, Level: Level(c.Level), Message: c.Message, Fix: c.Fix})
	}
	return checks, nil
}

func (in *installSteps) preflightTarget() preflight.Target {
	return preflight.Target{
		Layout: in.Layout(), Mesh: in.Mesh, Node: in.Node, Address: in.Address, PublicAddress: in.PublicAddress, Engine: in.EngineSocket(),
		Source: in.Source, Programs: in.Programs, Carried: in.CarriedDirectory(), Toolchains: in.Toolchains,
		Port: in.Port, Containers: in.Foundation == FoundationContainers, External: in.Services, Restoring: in.Restoring,
	}
}

// runPreflight is the first installation phase. It checks the machine and saves the settings for PostgreSQL,
// the broker and the registry: their ports, and whether they run as processes or containers.
func (in *installSteps) runPreflight(ctx context.Context) (string, error) {
	if err := in.requirePreflightSuccess(ctx, in.Out); err != nil {
		return "", err
	}
	if err := in.chooseAndSaveServerSettings(); err != nil {
		return "", err
	}
	return fmt.Sprintf("node %s at %s, ports from %d", in.Node, in.Address, in.Ports.Registry), nil
}

// requirePreflightSuccess runs the preflight checks, prints the warnings, and returns all failures as one error.
func (in *installSteps) requirePreflightSuccess(ctx context.Context, warnings io.Writer) error {
	checks, err := in.preflight(ctx)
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
func (in *installSteps) preflightNewInstallation(ctx context.Context) error {
	if files.Exists(in.Layout().JournalFile()) {
		return nil
	}
	if err := in.requirePreflightSuccess(ctx, io.Discard); err != nil {
		return fmt.Errorf("preflight failed, nothing was changed: %w", err)
	}
	return nil
}

// chooseAndSaveServerSettings chooses the address and ports of the mesh's servers. It saves the ports in the
// installation directory, along with whether the servers run as processes or containers.
func (in *installSteps) chooseAndSaveServerSettings() (err error) {
	in.SetDefaultAddress()
	isTaken := func(port *int) bool {
		return *port != 0 && !ports.IsFreeFor(in.Foundation == FoundationContainers, in.Address, *port)
	}
	if recorded, err := ports.Read(in.Layout()); err == nil && !in.Layout().PortsAreFinal() && slices.ContainsFunc(recorded.All(), isTaken) {
		if err := os.Remove(in.Layout().PortsFile()); err != nil {
			return err
		}
	}
	fixed := servers.FixedPorts(in.Foundation == FoundationContainers, in.Services)
	if in.Ports, err = ports.Choose(in.Layout(), in.Address, cmp.Or(in.Port, ports.DefaultFirst), fixed); err != nil {
		return err
	}
	if err := in.recordServices(); err != nil {
		return err
	}
	if in.PublicAddress != "" {
		if err := fsutil.WriteFile(in.Layout().PublicAddressFile(), []byte(in.PublicAddress), 0o600); err != nil {
			return err
		}
	}
	return errors.Join(fsutil.WriteFile(in.Layout().FoundationFile(), []byte(in.Foundation), 0o600), in.saveExternal())
}

func (in *installSteps) saveExternal() error {
	if in.Services == (external.Services{}) {
		return nil
	}
	return fsutil.WriteJSON(in.Layout().Path(external.File), in.Services)
}
