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

// Level says how bad what a check found is.
type Level string

// The levels: what fails keeps the installation from beginning.
const (
	OK   Level = "ok"
	Warn Level = "warn"
	Fail Level = "fail"
)

// Check is one finding about this machine.
type Check struct {
	Name    string // "disk"
	Level   Level
	Message string
	Fix     string // what to do; "" with [OK]
}

func (c Check) String() string {
	line := fmt.Sprintf("%-5s %-11s %s", c.Level, c.Name, c.Message)
	if c.Fix != "" {
		line += "\n" + fmt.Sprintf("%-17s fix: %s", "", c.Fix)
	}
	return line
}

func fine(format string, args ...any) Check {
	return Check{Level: OK, Message: fmt.Sprintf(format, args...)}
}

func (c Check) named(name string) Check {
	c.Name = name
	return c
}

// Preflight looks for everything that can fail later, and changes nothing.
func (in *Installer) Preflight(ctx context.Context) ([]Check, error) {
	if err := in.locate(); err != nil {
		return nil, err
	}
	if err := errors.Join(in.asBefore(), in.chooseFoundation()); err != nil {
		return nil, err
	}
	in.findAddress()
	checks := []Check{
		rights(os.Getuid()).named("rights"),
		in.disk().named("disk"),
		memory(memoryOf("MemAvailable")).named("memory"),
		in.address().named("address"),
		in.called().named("node"),
		in.engineAnswers(ctx).named("engine"),
		clock().named("clock"),
		machineID("/etc/machine-id").named("machine-id"),
		in.names(ctx).named("names"),
	}
	for _, check := range in.programs() {
		checks = append(checks, check.named("programs"))
	}
	checks = append(checks, in.sourceThere().named("source"), in.images().named("images"))
	checks = append(checks, checkCABundle()...)
	for _, check := range in.portsFree(ctx) {
		checks = append(checks, check.named("ports"))
	}
	for _, check := range in.remains(ctx) {
		checks = append(checks, check.named("remains"))
	}
	return checks, nil
}

func (in *Installer) findAddress() {
	if in.Address != "" {
		return
	}
	if address, ok := foundation.BridgeAddress(); ok {
		in.Address = address
		return
	}
	in.Address = "127.0.0.1"
}

func (in *Installer) address() Check {
	ip := net.ParseIP(in.Address)
	if ip == nil {
		return Check{Level: Fail, Message: fmt.Sprintf("the address %q is not an IP address", in.Address), Fix: "give one with --address"}
	}
	if ip.To4() == nil {
		return Check{Level: Fail, Message: in.Address + " is an address of IPv6, at which a mesh cannot be raised", Fix: "give one of IPv4 with --address"}
	}
	if check, moved := in.moved(); moved {
		return check
	}
	if !local(in.Address) {
		return Check{Level: Fail, Message: fmt.Sprintf("%s is not an address of this machine", in.Address), Fix: "give one that ip address shows, with --address"}
	}
	return fine("%s", in.Address)
}

// called checks the node's name: the mesh takes it at the end alone.
func (in *Installer) called() Check {
	if err := inventory.CheckName(in.Node); err != nil {
		return Check{Level: Fail, Message: err.Error(), Fix: "give another with --node"}
	}
	return fine("%s of mesh %s", in.Node, in.Mesh)
}

// preflight stops on what fails, all of it at once, and shows what is to be wary of.
func (in *Installer) preflight(ctx context.Context) (string, error) {
	if err := in.allowed(ctx, in.Out); err != nil {
		return "", err
	}
	if err := in.settle(); err != nil {
		return "", err
	}
	return fmt.Sprintf("node %s at %s, ports from %d", in.Node, in.Address, in.ports.Registry), nil
}

// allowed says what fails, and writes what is to be wary of.
func (in *Installer) allowed(ctx context.Context, wary io.Writer) error {
	checks, err := in.Preflight(ctx)
	if err != nil {
		return err
	}
	var problems []error
	for _, check := range checks {
		switch check.Level {
		case OK:
		case Warn:
			fmt.Fprintf(wary, "      %s\n", check)
		case Fail:
			problems = append(problems, fmt.Errorf("%s; %s", check.Message, check.Fix))
		}
	}
	return errors.Join(problems...)
}

// mayBegin is preflight before anything is written: an installation that cannot begin leaves nothing.
func (in *Installer) mayBegin(ctx context.Context) error {
	if exists(in.layout().journal()) {
		return nil
	}
	if err := in.allowed(ctx, io.Discard); err != nil {
		return fmt.Errorf("preflight, and nothing was touched: %w", err)
	}
	return nil
}

// bound says that somebody may know the ports: the host was told, or others know those of a backup. Until then
// they are chosen anew, since another may have taken one meanwhile.
func (in *Installer) bound() bool {
	return exists(in.hostLayout().ConfigFile()) || exists(in.restoration())
}

// settle fixes where this installation is reached, and what it stands on.
func (in *Installer) settle() (err error) {
	in.findAddress()
	if before, err := readPorts(in.layout()); err == nil && !in.bound() && slices.ContainsFunc(before.all(), func(port *int) bool { return *port != 0 && !free(in.Address, *port) }) {
		if err := os.Remove(in.layout().ports()); err != nil {
			return err
		}
	}
	if in.ports, err = choosePorts(in.layout(), in.Address, cmp.Or(in.Port, firstPort), in.claimed()); err != nil {
		return err
	}
	return writeFile(in.foundationFile(), []byte(in.Foundation), 0o600)
}
