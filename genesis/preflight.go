package genesis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"

	"github.com/mesh-control/mesh/internal/foundation"
	"github.com/mesh-control/mesh/reconcile/inventory"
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

func okCheck(format string, args ...any) Check {
	return Check{Level: OK, Message: fmt.Sprintf(format, args...)}
}

func (c Check) withName(name string) Check {
	c.Name = name
	return c
}

// Preflight checks for problems that would make the installation fail. It changes nothing on the machine.
func (in *Installer) Preflight(ctx context.Context) ([]Check, error) {
	if err := in.resolveDir(); err != nil {
		return nil, err
	}
	if err := errors.Join(in.applyDefaults(), in.chooseFoundation()); err != nil {
		return nil, err
	}
	in.detectAddress()
	checks := []Check{
		checkRoot(os.Getuid()).withName("rights"),
		in.checkDisk().withName("disk"),
		checkMemory(meminfoBytes("MemAvailable")).withName("memory"),
		in.checkAddress().withName("address"),
		in.checkNodeName().withName("node"),
		in.checkEngine(ctx).withName("engine"),
		checkClock().withName("clock"),
		checkMachineID("/etc/machine-id").withName("machine-id"),
		in.checkNameResolution(ctx).withName("names"),
	}
	for _, check := range in.checkPrograms() {
		checks = append(checks, check.withName("programs"))
	}
	checks = append(checks, in.checkSource().withName("source"), in.checkImages().withName("images"))
	checks = append(checks, checkCABundle()...)
	for _, check := range in.checkPorts(ctx) {
		checks = append(checks, check.withName("ports"))
	}
	for _, check := range in.checkLeftovers(ctx) {
		checks = append(checks, check.withName("remains"))
	}
	return checks, nil
}

func (in *Installer) detectAddress() {
	if in.Address != "" {
		return
	}
	if address, ok := foundation.BridgeAddress(); ok {
		in.Address = address
		return
	}
	in.Address = "127.0.0.1"
}

func (in *Installer) checkAddress() Check {
	ip := net.ParseIP(in.Address)
	if ip == nil {
		return Check{Level: Fail, Message: fmt.Sprintf("%q is not an IP address", in.Address), Fix: "pass an IPv4 address with --address"}
	}
	if ip.To4() == nil {
		return Check{Level: Fail, Message: in.Address + " is an IPv6 address, which is not supported", Fix: "pass an IPv4 address with --address"}
	}
	if check, moved := in.checkAddressChange(); moved {
		return check
	}
	if !isLocalAddress(in.Address) {
		return Check{
			Level: Fail, Message: fmt.Sprintf("%s is not an address of this machine", in.Address),
			Fix: "set --address to one listed by: ip address",
		}
	}
	return okCheck("%s", in.Address)
}

// checkNodeName validates the node name early. The controller would reject it only at the hand-over.
func (in *Installer) checkNodeName() Check {
	if err := inventory.CheckName(in.Node); err != nil {
		return Check{Level: Fail, Message: err.Error(), Fix: "choose another name with --node"}
	}
	return okCheck("%s of mesh %s", in.Node, in.Mesh)
}

// runPreflight is the preflight phase. It runs the checks, then records the ports and the foundation.
func (in *Installer) runPreflight(ctx context.Context) (string, error) {
	if err := in.requireChecks(ctx, in.Out); err != nil {
		return "", err
	}
	if err := in.recordPortsAndFoundation(); err != nil {
		return "", err
	}
	return fmt.Sprintf("node %s at %s, ports from %d", in.Node, in.Address, in.ports.Registry), nil
}

// requireChecks runs the preflight checks, prints the warnings, and returns all failures as one error.
func (in *Installer) requireChecks(ctx context.Context, warnings io.Writer) error {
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

// checkBeforeFirstRun runs the checks before anything is written, so that a rejected installation leaves no
// files.
func (in *Installer) checkBeforeFirstRun(ctx context.Context) error {
	if exists(in.layout().journalFile()) {
		return nil
	}
	if err := in.requireChecks(ctx, io.Discard); err != nil {
		return fmt.Errorf("preflight failed, nothing was changed: %w", err)
	}
	return nil
}

// portsAreFinal reports whether the host's configuration or the nodes of a restored mesh depend on the
// recorded ports. Until then, they are chosen again if another program takes one.
func (in *Installer) portsAreFinal() bool {
	return exists(in.hostLayout().ConfigFile()) || exists(in.restoreStateFile())
}

// recordPortsAndFoundation determines the address and ports, and writes the ports and foundation files.
func (in *Installer) recordPortsAndFoundation() (err error) {
	in.detectAddress()
	isTaken := func(port *int) bool { return *port != 0 && !isPortFree(in.Address, *port) }
	if recorded, err := readPorts(in.layout()); err == nil && !in.portsAreFinal() && slices.ContainsFunc(recorded.all(), isTaken) {
		if err := os.Remove(in.layout().portsFile()); err != nil {
			return err
		}
	}
	if in.ports, err = choosePorts(in.layout(), in.Address, cmp.Or(in.Port, firstPort), in.fixedPorts()); err != nil {
		return err
	}
	return writeFile(in.foundationFile(), []byte(in.Foundation), 0o600)
}
